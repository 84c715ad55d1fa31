package node

import (
	"context"
	"fmt"
	"runtime/debug"
	"sync"

	"carillon/internal/hostmemory"
	"carillon/job"
	"carillon/model"
	"carillon/model/backend"
	"carillon/objstore"
	"carillon/shard"
	"carillon/train"
)

// Model is a job's model, compiled for this node's device.
type Model struct {
	Device
	Params      []train.Param
	Parts       []int    // see train.Config
	BaseHash    [32]byte // hash of the base model's weights
	Fingerprint string   // the compute backend's fingerprint, in hex
}

// Device computes with a model.
type Device interface {
	train.Model
	// Weights returns memory for the trainable parameters, [parameters]: the device's own, if the
	// device computes with the host's memory.
	Weights() []float32
	// Initial returns the trainable parameters before the first step, [parameters]. If the job
	// starts from an adapter, that is in the store.
	Initial(context.Context, objstore.Store) ([]float32, error)
	Close()
}

// sessionDevice implements Device with a session of package model.
type sessionDevice struct {
	backend     *backend.Backend
	session     *model.Session
	spec        job.Spec
	activations int64 // bytes that a running lane takes; 0 if only one runs at a time
	uploaded    sync.Once
}

func newSessionDevice(be *backend.Backend, session *model.Session, spec job.Spec) (*sessionDevice, error) {
	d := &sessionDevice{backend: be, session: session, spec: spec}
	if be.Threads() < 2 {
		return d, nil
	}
	m, err := session.GradientMemory(spec)
	d.activations = m.Activations
	return d, err
}

func (d *sessionDevice) Upload(flat []float32) ([]float32, error) {
	d.uploaded.Do(debug.FreeOSMemory) // what loading took
	err := d.session.Upload(flat)
	if own := d.session.Memory(); own != nil {
		return own, err
	}
	return flat, err
}

func (d *sessionDevice) Weights() []float32 {
	if own := d.session.Memory(); own != nil {
		return own
	}
	return make([]float32, d.session.Size())
}

func (d *sessionDevice) Initial(ctx context.Context, store objstore.Store) ([]float32, error) {
	w := d.session.Memory()
	if w == nil {
		w = d.session.Initial()
	} else if err := d.session.Reset(); err != nil { // a damaged checkpoint may have overwritten it
		return nil, err
	}
	if d.spec.InitFrom == "" {
		return w, nil
	}
	if err := loadInitialWeights(ctx, store, d.spec, d.session.Params(), w); err != nil {
		return nil, fmt.Errorf("load the adapter of init_from: %w", err)
	}
	return w, nil
}

// Concurrency implements train.Model: a lane for each core, as far as half of the available memory holds them.
// The other cores then share the lanes' products.
func (d *sessionDevice) Concurrency() int {
	if d.activations == 0 {
		return 1
	}
	return int(max(1, min(int64(d.backend.Threads()), hostmemory.Available()/2/d.activations)))
}

func (d *sessionDevice) Start(b *shard.Batch, dropout job.RandomKey) (train.Backward, error) {
	return d.session.Start(model.InputOf(b), dropout)
}

func (d *sessionDevice) Loss(b *shard.Batch) (float32, error) {
	return d.session.Loss(model.InputOf(b))
}

func (d *sessionDevice) ReadBack(name string) ([]float32, error) { return d.session.ReadBack(name) }

func (d *sessionDevice) Close() { d.backend.Close() }
