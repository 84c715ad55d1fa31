package node

import (
	"context"
	"fmt"
	"log/slog"
	"runtime/metrics"
	"sync/atomic"

	"carillon/engine"
	"carillon/internal/timeline"
	"carillon/model"
	"carillon/model/backend"
	"carillon/objstore"
	"carillon/train"
)

// Model is a job's model, compiled for this node's devices.
type Model struct {
	engine.Model
	Loaded

	// KeepReference stores the weights of step 0 as the frozen reference model of a loss such as DPO. It is called
	// once before training, and is nil if the loss needs no reference model.
	KeepReference func(context.Context, objstore.Store) error
	Params        []train.Param
	BaseHash      [32]byte           // hash of the base model's weights
	Kind          string             // backend.Choice.DeviceKind
	Fingerprint   string             // the compute backend's fingerprint, in hex
	XLAFlags      string             // backend.Choice.XLAFlags
	Timeline      *timeline.Recorder // nil unless TraceEnv is set
}

// Loaded has the operations on a loaded model that a node needs besides those of the engine.
type Loaded interface {
	// Weights returns the host buffer for the trainable parameters, [parameters]. The devices upload directly from it.
	Weights() []float32
	// Initial returns the trainable parameters before the first step, [parameters]. If the job
	// starts from an adapter, Initial reads it from the store.
	Initial(context.Context, objstore.Store) ([]float32, error)
	// Devices returns the numbers of the working GPUs or TPU chips, and how many have failed. On a CPU it returns
	// nil and 0.
	Devices() (working []int, failed int)
	// Stepped is called after each step.
	Stepped()
	Close()
}

// sessions implements Loaded with a session of package model on each device.
type sessions struct {
	// The sessions share their host memory, so all[0] can provide it even after its device has failed.
	all      []*model.Session
	pool     *engine.Pool
	backend  *backend.Backend
	settings model.Settings // BaseModel is a directory on this machine
	log      *slog.Logger

	allocated       atomic.Uint64 // bytes that the process had allocated at the end of the last step
	allocatedInStep atomic.Uint64 // bytes that it allocated during that step
}

func (s *sessions) Weights() []float32 { return s.all[0].Memory() }

func (s *sessions) Initial(ctx context.Context, store objstore.Store) ([]float32, error) {
	first := s.all[0]
	if err := first.Reset(); err != nil { // A damaged checkpoint may have overwritten the weights.
		return nil, err
	}

	if s.settings.InitFrom != "" {
		err := loadInitialWeights(ctx, store, s.settings.InitSHA256, s.settings.TargetScale, first.Params(), first.Memory())
		if err != nil {
			return nil, fmt.Errorf("load the adapter of init_from: %w", err)
		}
	}
	return first.Memory(), nil
}

// keepReference makes the job's state at step 0 the reference model, whatever step this node begins with.
func (s *sessions) keepReference(ctx context.Context, store objstore.Store) error {
	if _, err := s.Initial(ctx, store); err != nil {
		return err
	}
	return model.KeepReference(s.all...)
}

func (s *sessions) Devices() (working []int, failed int) {
	if !backend.IsDevice(s.backend.Kind()) {
		return nil, 0
	}

	working = s.pool.Working()
	return working, len(s.backend.Devices()) - len(working)
}

func (s *sessions) Stepped() {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(sample)

	now := sample[0].Value.Uint64()
	previous := s.allocated.Swap(now)
	s.allocatedInStep.Store(now - previous)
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

	s.log.Info("host memory in bytes, between the last two updates", "allocated", s.allocatedInStep.Load())
	s.backend.Close()
}
