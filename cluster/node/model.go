package node

import (
	"context"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"

	"carillon/allreduce"
	"carillon/internal/hostmemory"
	"carillon/job"
	"carillon/model"
	"carillon/model/backend"
	"carillon/model/rounding"
	"carillon/objstore"
	"carillon/shard"
	"carillon/train"
)

// Model is a job's model, compiled for this node's device.
type Model struct {
	Device
	Rounder     train.Rounder // see train.Config
	Params      []train.Param
	Parts       []int    // see train.Config
	BaseHash    [32]byte // hash of the base model's weights
	Fingerprint string   // the compute backend's fingerprint, in hex
}

// Device computes with a model.
type Device interface {
	train.Model
	// Weights returns memory for the trainable parameters, [parameters], which Upload need not copy.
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
	log         *slog.Logger
	activations int64 // bytes that a running lane takes; 0 if only one runs at a time
	uploaded    sync.Once
}

func newSessionDevice(be *backend.Backend, session *model.Session, spec job.Spec, log *slog.Logger) (*sessionDevice, error) {
	d := &sessionDevice{backend: be, session: session, spec: spec, log: log}
	if be.Threads() < 2 {
		return d, nil
	}
	m, err := session.GradientMemory(spec)
	d.activations = m.Activations
	return d, err
}

func (d *sessionDevice) Upload(flat []float32) ([]float32, error) {
	d.uploaded.Do(debug.FreeOSMemory) // what loading took
	return d.session.Memory(), d.session.Upload(flat)
}

func (d *sessionDevice) Weights() []float32 { return d.session.Memory() }

func (d *sessionDevice) Initial(ctx context.Context, store objstore.Store) ([]float32, error) {
	w := d.session.Memory()
	if err := d.session.Reset(); err != nil { // a damaged checkpoint may have overwritten it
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

func (d *sessionDevice) Close() {
	if cache := d.backend.Offload(); cache != nil {
		s := cache.Stats()
		d.log.Info("bytes of the device", "peak", s.Peak, "up", s.Up, "down", s.Down)
	}
	d.backend.Close()
}

// rounder returns the device as a train.Rounder, after it has passed a test, or nil if the host rounds the job's gradients.
func (d *sessionDevice) rounder() (train.Rounder, error) {
	if !d.session.RoundsOnDevice() {
		return nil, nil
	}
	q, err := allreduce.NewQuantizer(allreduce.Codec(d.spec.Compression), d.spec.Lanes)
	if err != nil {
		return nil, err
	}
	return d, d.session.CheckRounding(q)
}

func (d *sessionDevice) Keep(b train.Backward) (train.DeviceGradient, float32, error) {
	g, loss, err := b.(*model.Backward).Keep()
	if err != nil {
		return nil, 0, err
	}
	return g, loss, nil
}

func (d *sessionDevice) SumLanes(q allreduce.Quantizer, sum []int32, exps []byte, lanes []train.DeviceGradient, noise []job.RandomKey) error {
	own := make([]*rounding.Lane, len(lanes))
	for i, l := range lanes {
		own[i] = l.(*rounding.Lane)
	}
	return d.session.SumLanes(q, sum, exps, own, noise)
}
