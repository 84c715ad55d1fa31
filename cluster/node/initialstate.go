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

// stateLoader loads a node's state from the store.
type stateLoader struct {
	node     *node
	store    objstore.Store
	info     wire.JobInfo
	model    *Model
	identity [32]byte
	data     shard.Hash
	forkStep uint64 // the step from which a fork continues, or 0
}

// errForkHasNoStart keeps a fork from training its parent's steps with its own settings
// (cluster/PROTOCOL.md#a-fork-never-starts-earlier).
var errForkHasNoStart = errors.New("the store has no intact checkpoint of this fork; resume it, which copies its parent's again")

// first returns the state that a node starts with: the newest checkpoint, or else the state before the first step.
// If other nodes are already training, it returns an empty state, because this node will fetch their newer one.
func (l stateLoader) first(ctx context.Context) (train.State, error) {
	w := l.model.Weights()
	empty := train.State{W: w, M: make([]float32, len(w)), V: make([]float32, len(w))}
	if l.node.othersTrain() {
		return empty, nil
	}

	s, err := l.newest(ctx, empty, func() {})
	if l.forkStep > 0 && errors.Is(err, checkpoint.ErrDamaged) {
		return empty, nil // The leader will go back to an intact checkpoint.
	}
	if errors.Is(err, objstore.ErrNotExist) || errors.Is(err, checkpoint.ErrDamaged) {
		return l.initial(ctx, empty)
	}
	return s, err
}

// restore loads the newest checkpoint, or the state before the first step if nothing is saved. It reuses the vectors
// of the given state. The trainer calls it, as train.Config.Restore, when no member has a later state.
func (l stateLoader) restore(ctx context.Context, into train.State, received func()) (train.State, error) {
	saved, err := l.newest(ctx, into, received)
	if !errors.Is(err, objstore.ErrNotExist) {
		return saved, err
	}

	initial, err := l.initial(ctx, into)
	if err != nil && ctx.Err() == nil {
		l.node.fail(err)
	}
	return initial, err
}

// newest loads the newest checkpoint, and tells the leader if it is damaged. It calls received whenever bytes arrive.
func (l stateLoader) newest(ctx context.Context, into train.State, received func()) (train.State, error) {
	activity := &l.node.report.activity
	endActivity := activity.Begin("reading the checkpoint", 0, checkpoint.StateSize(len(into.W)))
	defer endActivity()

	counted := objstore.Counted(l.store, func(n int) {
		activity.Add(int64(n))
		received()
	})

	s, err := loadCheckpoint(ctx, counted, l.info, into)
	err = l.node.noteDamage(ctx, l.store, err)

	// A fork may keep an earlier checkpoint of its parent as the best one, but cannot continue from it.
	if err == nil && s.Step < l.forkStep {
		return train.State{}, objstore.ErrNotExist
	}
	return s, err
}

// initial returns the state before the first step.
func (l stateLoader) initial(ctx context.Context, s train.State) (_ train.State, err error) {
	if l.forkStep > 0 {
		return train.State{}, errForkHasNoStart
	}

	if s.W, err = l.model.Initial(ctx, l.store); err != nil {
		return train.State{}, err
	}

	clear(s.M)
	clear(s.V)
	s.Digest = checkpoint.InitialDigest(l.identity, l.model.BaseHash, l.data, s.W)
	return s, nil
}

// loadInitialWeights copies the tensors of a job's init_from adapter from the store into the flat parameter vector w.
// A regression head is rescaled on the way: it was saved to predict in the targets' own unit, such as dollars, but
// training uses standardized targets.
func loadInitialWeights(ctx context.Context, store objstore.Store, hash string, scale job.Scale, params []model.Param, w []float32) error {
	tensors, err := fetchInit(ctx, store, hash)
	if err != nil {
		return err
	}

	for _, t := range tensors {
		i := slices.IndexFunc(params, func(p model.Param) bool { return p.Name == t.Name && slices.Equal(p.Shape, t.Shape) })
		if i < 0 {
			return fmt.Errorf("%s: tensor %s of shape %v is not a trainable parameter of this job",
				checkpoint.InitKey(hash), t.Name, t.Shape)
		}

		methods.UnfoldScale(t.Name, t.Data, scale)
		copy(w[params[i].Offset:], t.Data)
	}
	return nil
}

// fetchInit reads the tensors of a job's init_from adapter from the store, and verifies their hash.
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

// loadCheckpoint reads the newest checkpoint of a job into the vectors of s, and returns the completed state.
func loadCheckpoint(ctx context.Context, store objstore.Store, info wire.JobInfo, s train.State) (train.State, error) {
	m, err := checkpoint.Load(ctx, store, info.ID, func(m checkpoint.Manifest) (err error) {
		if err := m.CheckIdentity(info.Identity); err != nil { // cluster/PROTOCOL.md#a-checkpoint-belongs-to-one-job
			return err
		}
		s.Updates, err = checkpoint.ReadVectors(ctx, store, m, s.W, s.M, s.V)
		return err
	})
	if err != nil {
		return train.State{}, err
	}

	s.Step = m.Step
	s.Eval = m.Eval
	s.EvalDue = m.EvalDue

	digest, err := hex.DecodeString(m.Digest)
	if err != nil || len(digest) != len(s.Digest) {
		return train.State{}, errors.Join(fmt.Errorf("checkpoint of step %d: digest %q is not a SHA-256", m.Step, m.Digest), err)
	}
	s.Digest = [32]byte(digest)
	return s, nil
}
