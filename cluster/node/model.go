package node

import (
	"context"
	"fmt"
	"log/slog"
	"runtime/metrics"
	"sync/atomic"

	"carillon/backend"
	"carillon/engine"
	"carillon/internal/timeline"
	"carillon/job"
	"carillon/model"
	"carillon/objstore"
	"carillon/train"
)

// Model is a job's model, compiled for this node's devices.
type Model struct {
	engine.Model
	Loaded

	// KeepReference stores the weights of step 0 as the frozen reference model of a loss such as DPO. It is called
	// once before training, and is nil if the loss needs no reference model.
	KeepReference  func(context.Context, objstore.Store) error
	Sharding       train.Sharding // nil if the optimizer state must stay on the host
	Params         []train.Param
	BaseHash       [32]byte            // hash of the base model's weights
	Kind           string              // the hardware, such as "cuda NVIDIA A10G" or "cpu amd64"
	Fingerprint    string              // the compute backend's fingerprint, in hex
	DeviceSettings *job.DeviceSettings // nil on a CPU
	XLAFlags       string              // the extra flags that the user has set for XLA, or ""
	FlashFailure   string              // as in model.Settings
	Timeline       *timeline.Recorder  // records a performance trace; nil unless CARILLON_TRACE is set
}

// Loaded gives access to a model's weights in host memory and to the status of its devices. Close releases the model.
type Loaded interface {
	// Weights returns the flat vector of trainable parameters in host memory. They are copied to the devices from there.
	Weights() []float32
	// Initial returns the flat vector of trainable parameters as it is before the first step. If the job starts from
	// an adapter, Initial reads it from the store.
	Initial(context.Context, objstore.Store) ([]float32, error)
	// Devices returns the numbers of the working GPUs or TPU chips, and how many have failed. On a CPU it returns
	// nil and 0.
	Devices() (working []int, failed int)
	// Stepped is called after each step.
	Stepped()
	Close()
}

// sessions implements Loaded with one model.Session per device.
type sessions struct {
	// All sessions share one vector of weights in host memory. all[0] gives access to it even if its device has failed.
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
	if err := first.Reset(); err != nil { // Reading a damaged checkpoint may have overwritten some of the weights.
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
				"peer", bytes.Peer, "compactions", bytes.Compactions)
			s.log.Info("waits for the device", "device", d.Number(), "programs", bytes.Programs, "downloads", bytes.Downloads)
		}
	}

	s.log.Info("host memory in bytes, between the last two updates", "allocated", s.allocatedInStep.Load())
	s.backend.Close()
}
