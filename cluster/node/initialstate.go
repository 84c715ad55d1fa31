package node

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"

	"carillon/checkpoint"
	"carillon/checkpoint/inputs"
	"carillon/cluster/wire"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/methods"
	"carillon/model"
	"carillon/objstore"
	"carillon/shard"
	"carillon/train"
)

// initialState returns the state before the first step.
func initialState(ctx context.Context, store objstore.Store, identity [32]byte, m *Model, data shard.Hash) (train.State, error) {
	w, err := m.Initial(ctx, store)
	if err != nil {
		return train.State{}, err
	}
	return train.State{
		W: w, M: make([]float32, len(w)), V: make([]float32, len(w)),
		Digest: checkpoint.InitialDigest(identity, m.BaseHash, data, w),
	}, nil
}

// loadInitialWeights copies the tensors of a job's init_from from the store to w. An adapter's head predicts in the
// unit of its targets, and the job's head standardized ones.
func loadInitialWeights(ctx context.Context, store objstore.Store, spec job.Spec, params []model.Param, w []float32) error {
	hash := spec.InitSHA256
	tensors, err := fetchInit(ctx, store, hash)
	if err != nil {
		return err
	}
	for _, t := range tensors {
		i := slices.IndexFunc(params, func(p model.Param) bool { return p.Name == t.Name && slices.Equal(p.Shape, t.Shape) })
		if i < 0 {
			return fmt.Errorf("%s: tensor %s of shape %v is not a trainable parameter of this job", checkpoint.InitKey(hash), t.Name, t.Shape)
		}
		methods.UnfoldScale(t.Name, t.Data, spec.TargetScale)
		copy(w[params[i].Offset:], t.Data)
	}
	return nil
}

// fetchInit reads that file and verifies its hash.
func fetchInit(ctx context.Context, store objstore.Store, hash string) ([]safetensors.Tensor, error) {
	key := checkpoint.InitKey(hash)
	r, _, err := store.Get(ctx, key, 0, -1)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	data, err := io.ReadAll(r)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	if sum := sha256.Sum256(data); hex.EncodeToString(sum[:]) != hash {
		return nil, inputs.ReportDamage(ctx, store, key, fmt.Errorf("%s is damaged in the store: its SHA-256 is %x", key, sum))
	}
	tensors, err := safetensors.Decode(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	return tensors, nil
}

// loadCheckpoint returns the newest checkpoint of a job, with the trainable parameters in w.
func loadCheckpoint(ctx context.Context, store objstore.Store, info wire.JobInfo, w []float32) (train.State, error) {
	s := train.State{W: w}
	m, err := checkpoint.Load(ctx, store, info.ID, func(m checkpoint.Manifest) (err error) {
		if err := m.CheckIdentity(info.Identity); err != nil { // docs/design.md#a-checkpoint-belongs-to-one-job
			return err
		}
		if s.M == nil {
			s.M, s.V = make([]float32, len(w)), make([]float32, len(w))
		}
		s.Updates, err = checkpoint.ReadVectors(ctx, store, m, s.W, s.M, s.V)
		return err
	})
	if err != nil {
		return train.State{}, err
	}
	s.Step, s.Eval, s.EvalDue = m.Step, m.Eval, m.EvalDue
	digest, err := hex.DecodeString(m.Digest)
	if err != nil || len(digest) != len(s.Digest) {
		return train.State{}, errors.Join(fmt.Errorf("checkpoint of step %d: digest %q is not a SHA-256", m.Step, m.Digest), err)
	}
	s.Digest = [32]byte(digest)
	return s, nil
}

// progressStore calls received whenever more bytes of an object have come.
type progressStore struct {
	objstore.Store
	received func()
}

// Get implements objstore.Store.
func (s progressStore) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, objstore.Info, error) {
	r, info, err := s.Store.Get(ctx, key, offset, length)
	if err != nil {
		return nil, info, err
	}
	return progressReader{r, s.received}, info, nil
}

type progressReader struct {
	io.ReadCloser
	received func()
}

func (r progressReader) Read(b []byte) (int, error) {
	n, err := r.ReadCloser.Read(b)
	if n > 0 {
		r.received()
	}
	return n, err
}
