//go:build cgo && linux && amd64

package main

import (
	"errors"
	"log/slog"
	"sync"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/shapes"

	"golang.org/x/sys/unix"

	"carillon/allreduce"
	"carillon/backend"
	"carillon/backend/offload"
	"carillon/engine"
	"carillon/internal/floatbytes"
	"carillon/job/rng"
	"carillon/model"
	"carillon/model/devicequant"
	"carillon/model/devicestate"
	"carillon/model/steptime"
	"carillon/plan/memory"
	"carillon/train/optim"
)

// This file has the cases with the word 8gpus. The measured device is the first of a machine with eight, which share the optimizer
// state, and the frozen weights if those do not fit. The other seven compute no lanes, but take part in all exchanges.
const gpus = 8

// machine is the devices of such a case. It implements devicestate.Group.
type machine struct {
	devices []*backend.Backend
	plan    memory.Plan
	spread  steptime.Spread

	job   steptime.Job
	state *devicestate.State

	mu sync.Mutex // held by Each, because the devices are not safe for concurrent use
}

// Each implements devicestate.Group.
func (m *machine) Each(work func(i int) error) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	for i := range m.devices {
		if err := work(i); err != nil {
			return err
		}
	}
	return nil
}

// Check implements devicestate.Group.
func (m *machine) Check() error { return nil }

// newMachine plans a case for eight devices, of which r.device is the first. Each of them has the lanes of the case.
func (r *run) newMachine(t *target) error {
	spec := r.spec
	spec.Lanes *= gpus
	facts, err := model.Inspect(model.SettingsOf(spec))
	if err != nil {
		return err
	}

	c := backend.Choice{Kind: t.kind, Device: t.device.Name, Memory: int64(backend.UsableMemory(t.device.Memory))}
	m := &machine{plan: memory.NewPlan(spec, facts)}
	m.plan.Devices = gpus
	if m.plan, err = m.plan.On(c, new(model.SettingsOf(spec).DeviceSettings())); err != nil {
		return err
	}
	if m.job, err = steptime.NewJob(c.Kind, m.plan.Settings, m.plan.Base.Memory, c.Memory); err != nil {
		return err
	}

	step := steptime.Of(m.job, steptime.Machines{Count: 1, Devices: gpus, Device: t.device, Cores: 12 * gpus})
	m.plan.StateOnDevice = step.Placement.Bytes
	m.spread = step.Spread

	// Copies of spread weights fill whatever memory there is. So the device gets only the predicted memory, which must be enough.
	c.Memory = 0
	if m.spread.Owned > 0 {
		predicted := m.plan.Predict().Node.Device()
		c.Memory = predicted + (predicted - offload.Budget(predicted))
	}

	r.backend = backend.OnDevice(r.device, c, slog.Default())
	m.devices = []*backend.Backend{r.backend}
	for len(m.devices) < gpus {
		m.devices = append(m.devices, backend.OnDevice(newAbsent(t), backend.Choice{Kind: t.kind}, slog.Default()))
	}

	r.machine = m
	return nil
}

var adam = optim.AdamW{Beta1: 0.9, Beta2: 0.999, Epsilon: 1e-8}

// loadState moves a state of zeros to the devices.
func (m *machine) loadState(s *model.Session) (err error) {
	all := []devicestate.Device{s.StateDevice()}
	for _, d := range m.devices[1:] {
		discard := func(_ int, weights []compute.Buffer) error { return backend.Free(weights...) }
		all = append(all, devicestate.Device{Memory: d.Offload(), Programs: backend.NewPrograms(d.Compute()), SetWeights: discard})
	}

	layout := devicestate.Layout{Buckets: s.Buckets(), Weights: s.WeightShapes(), Quantizer: m.job.Quantizer, Lanes: m.plan.Lanes}

	// Memory that is never written takes no room.
	memory, err := unix.Mmap(-1, 0, 4*s.Size(), unix.PROT_READ, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, unix.Munmap(memory)) }()

	zeros := floatbytes.Numbers[float32](memory)
	m.state, err = devicestate.Load(layout, m, all, &adam, zeros, zeros, zeros)
	return err
}

// reduce quantizes the first device's lanes of a bucket, and adds them to equal sums of the others. In a real step, the rest of the
// work runs beside the next bucket's backward pass, so the caller is to call finish after that.
func (m *machine) reduce(bucket int, lanes []*devicequant.Lane) (finish func() error, err error) {
	exps := make([]byte, len(lanes[0].Exponents()))
	own, err := devicequant.Quantize(m.job.Quantizer, exps, lanes, make([]rng.Key, len(lanes)), func(allreduce.Lane) {})
	if err != nil {
		return nil, err
	}

	sums := engine.PartialSums{OnDevice: []engine.Sum{own}}
	shape := shapes.Make(devicequant.SumType(m.job.Quantizer, len(lanes)), len(exps), allreduce.Block)
	for _, d := range m.devices[1:] {
		b, err := d.Compute().BufferFromFlatData(0, nil, shape)
		if err != nil {
			return nil, err
		}
		sums.OnDevice = append(sums.OnDevice, devicequant.SumOf(b))
	}

	reduce, err := m.state.ReduceScatter(bucket, sums, exps)
	return func() error {
		if err := reduce(); err != nil {
			return err
		}
		_, err := m.state.FinishSum(bucket, rng.Key{}, 1)
		return err
	}, err
}

func (m *machine) update() error { return m.state.Update(optim.Step{AdamW: &adam, Tokens: 1}) }
