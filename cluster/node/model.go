package node

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"sync"
	"sync/atomic"

	"carillon/allreduce"
	"carillon/internal/hostmemory"
	"carillon/job"
	"carillon/job/rng"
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
	Rounder   train.Rounder   // see train.Config
	Objective train.Objective // see train.Config
	// KeepReference is called once before training, if it is not nil.
	KeepReference func(context.Context, objstore.Store) error
	Params        []train.Param
	Parts         []int       // see train.Config
	BaseHash      [32]byte    // hash of the base model's weights
	Kind          string      // backend.Choice.DeviceKind
	Compiling     func() bool // see train.Config
	Fingerprint   string      // the compute backend's fingerprint, in hex
	XLAFlags      string      // backend.Choice.XLAFlags
}

// Device computes with a model.
type Device interface {
	train.Model
	// Weights returns memory for the trainable parameters, [parameters], which Upload need not copy.
	Weights() []float32
	// Initial returns the trainable parameters before the first step, [parameters]. If the job
	// starts from an adapter, that is in the store.
	Initial(context.Context, objstore.Store) ([]float32, error)
	// Devices returns the numbers of the GPUs or TPU chips that work now, and how many have failed; none on the host's cores.
	Devices() (working []int, failed int)
	// Test is train.Config.Test.
	Test() error
	// Faulty returns the numbers of the devices that have failed Test, or are in a call that has not returned. It returns
	// nil if that is true of all.
	Faulty() []int
	Close()
}

// sessions implements Device and train.Rounder with a session of package model on each device. They share the host's
// copy of the trainable parameters.
type sessions struct {
	*devices
	first       *model.Session // for what all have in common; its device may have failed
	backend     *backend.Backend
	spec        job.Spec
	settings    model.Settings // with the base model's directory on this machine
	activations int64          // bytes that a running lane takes; 0 if only one is open at a time
	uploaded    sync.Once
	allocations allocations
}

// allocations measures the bytes that the process allocates between two calls of mark.
type allocations struct{ total, last atomic.Uint64 }

func (a *allocations) mark() {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(sample)
	now := sample[0].Value.Uint64()
	a.last.Store(now - a.total.Swap(now))
}

func newSessions(be *backend.Backend, all *devices, spec job.Spec, settings model.Settings) (*sessions, error) {
	s := &sessions{devices: all, first: all.working()[0].Session, backend: be, spec: spec, settings: settings}
	if be.Threads() < 2 && !settings.TaskType.Groups().InBatch {
		return s, nil
	}
	m, err := s.first.GradientMemory(settings)
	s.activations = m.Activations
	return s, err
}

func (s *sessions) Upload(flat []float32) (_ []float32, err error) {
	s.uploaded.Do(debug.FreeOSMemory) // what loading took
	s.allocations.mark()
	for _, d := range s.working() {
		done := d.use()
		err = errors.Join(err, d.Upload(flat))
		done()
		flat = d.Memory()
	}
	return flat, err
}

func (s *sessions) Weights() []float32 { return s.first.Memory() }

func (s *sessions) Initial(ctx context.Context, store objstore.Store) ([]float32, error) {
	w := s.first.Memory()
	if err := s.first.Reset(); err != nil { // a damaged checkpoint may have overwritten it
		return nil, err
	}
	if s.settings.InitFrom == "" {
		return w, nil
	}
	if err := loadInitialWeights(ctx, store, s.settings.InitSHA256, s.settings.TargetScale, s.first.Params(), w); err != nil {
		return nil, fmt.Errorf("load the adapter of init_from: %w", err)
	}
	return w, nil
}

func (s *sessions) Devices() (working []int, failed int) {
	if !backend.IsDevice(s.backend.Kind()) {
		return nil, 0
	}
	for _, d := range s.working() {
		working = append(working, d.backend.Number())
	}
	return working, len(s.backend.Devices()) - len(working)
}

// Concurrency implements train.Model: a lane for each device. Or a lane for each core, as far as half of the available
// memory holds them; the other cores then share the lanes' products.
func (s *sessions) Concurrency() int {
	if s.activations == 0 || s.backend.Threads() < 2 {
		return len(s.working())
	}
	return int(max(1, min(int64(s.backend.Threads()), hostmemory.Available()/2/s.activations)))
}

func (s *sessions) Start(b *shard.Batch, dropout rng.Key) (train.Backward, error) {
	d := s.take()
	defer d.use()()
	backward, err := d.Start(*b, dropout)
	if err != nil {
		s.release(d)
		return nil, s.failed(d, err)
	}
	return &lane{backward, d, s.devices}, nil
}

func (s *sessions) Loss(b *shard.Batch) (float32, error) {
	d := s.take()
	defer d.use()()
	defer s.release(d)
	loss, err := d.Loss(*b)
	return loss, s.failed(d, err)
}

// ReadBack implements train.Model. If the devices differ, it returns a copy that is not the host's.
func (s *sessions) ReadBack(name string) (values []float32, err error) {
	params := s.first.Params()
	host := s.first.Memory()[params[slices.IndexFunc(params, func(p model.Param) bool { return p.Name == name })].Offset:]
	for _, d := range s.working() {
		done := d.use()
		values, err = d.ReadBack(name)
		done()
		if err != nil || !slices.Equal(values, host[:len(values)]) {
			d.wrong.Store(err == nil)
			break
		}
	}
	return values, err
}

func (s *sessions) Close() {
	for _, d := range s.backend.Devices() {
		if cache := d.Offload(); cache != nil {
			bytes := cache.Stats()
			s.log.Info("device memory in bytes", "device", d.Number(), "peak", bytes.Peak, "up", bytes.Up, "down", bytes.Down,
				"compactions", bytes.Compactions)
			s.log.Info("waits for the device", "device", d.Number(), "programs", bytes.Programs, "downloads", bytes.Downloads)
		}
	}
	s.log.Info("host memory in bytes, between the last two updates", "allocated", s.allocations.last.Load())
	s.backend.Close()
}

func (s *sessions) Keep(b train.Backward) (train.DeviceGradient, float32, error) {
	if paused, ok := b.(*pausedLane); ok {
		resumed, err := paused.resume()
		if err != nil {
			return nil, 0, err
		}
		b = resumed
	}
	l := b.(*lane)
	defer l.device.use()()
	g, loss, err := l.Keep()
	if err != nil {
		return nil, 0, s.failed(l.device, err)
	}
	return g, loss, nil
}

func (s *sessions) SumLanes(q allreduce.Quantizer, sum []int32, exps []byte, lanes []train.DeviceGradient, noise []rng.Key) error {
	own := make([]*rounding.Lane, len(lanes))
	for i, l := range lanes {
		own[i] = l.(*rounding.Lane)
	}
	err := rounding.SumLanes(q, sum, exps, own, noise)
	for _, d := range s.working() {
		if e, ok := errors.AsType[*rounding.DeviceError](err); ok && e.Device == d.backend.Offload() {
			return s.failed(d, err)
		}
	}
	return err
}

// lane is a backward pass on one of the devices.
type lane struct {
	*model.Backward
	device *device
	of     *devices
}

func (l *lane) Next(add func(at int, piece []float32)) (float32, error) {
	defer l.device.use()()
	loss, err := l.Backward.Next(add)
	return loss, l.of.failed(l.device, err)
}

func (l *lane) Close() error {
	defer l.device.use()()
	defer l.of.release(l.device)
	return l.of.failed(l.device, l.Backward.Close())
}
