package sim

import (
	"context"
	"errors"
	"hash/crc32"
	"math"
	"time"

	"carillon/cluster/node"
	"carillon/engine"
	"carillon/internal/testing/enginetest"
	"carillon/job"
	"carillon/job/rng"
	"carillon/objstore"
	"carillon/train"
)

// size is the model's number of parameters.
const size = 600

// The fingerprint and the kind of nearly all machines.
const usualBackend, usualKind = "aa", "cuda toy"

// fault is what happens to a node from now on.
type fault string

const (
	hangs         fault = "the device hangs"
	hostHangs     fault = "the host hangs"
	fails         fault = "the device fails"
	failsToUpload fault = "the device fails after an update"
	failsItsTest  fault = "the device gets its test batch wrong"
	flipsABit     fault = "a bit of the weights flips" // once
)

var errToyFails = errors.New("the toy fails")

// toy is a fake device that takes its machine's time, and has its node's faults.
type toy struct {
	enginetest.Device
	node *nodeProcess
	spec job.Spec
}

// newModel returns a node's model. With method full its gradient has three buckets. With bf16, too, it is treated like a large model on
// a GPU: the device quantizes, and its forward pass follows an update that takes time.
func newModel(n *nodeProcess, spec job.Spec) *node.Model {
	m := &toy{node: n, spec: spec}
	m.Device = enginetest.Device{Buckets: engine.Buckets{0, size}, Before: m.before, Weights: m.Weights()}
	if spec.Method == "full" {
		m.Buckets = engine.Buckets{0, 256, 400, size}
	}

	model := enginetest.Model(m.Buckets, m)
	if spec.TaskType.HasGroups() {
		m.Width = 2
		model.BatchLoss = &engine.BatchLoss{Width: m.Width, Compute: batchLoss}
	}
	if spec.BF16 {
		model.QuantizesOnDevice = true
		model.StreamsWeights = true
		model.Convert = m.convert
	}

	m.Kind = func() uint64 { return uint64(crc32.ChecksumIEEE([]byte(n.machine.fingerprint()))) }
	return &node.Model{
		Model:       model,
		Loaded:      m,
		Params:      []train.Param{{Name: "w", Size: size, Decay: true}},
		Fingerprint: n.machine.fingerprint(),
		Kind:        n.machine.kind,
	}
}

func (m *toy) Weights() []float32    { return make([]float32, size) }
func (m *toy) Devices() ([]int, int) { return make([]int, m.node.machine.devices), 0 }
func (m *toy) Stepped()              {}
func (m *toy) Close()                {}

// Concurrency is the call that the watchdog does not see.
func (m *toy) Concurrency() int {
	if m.node.fault.Load() == hostHangs {
		<-m.node.ctx.Done()
	}
	return max(1, m.node.machine.devices)
}

func (m *toy) before(call enginetest.Call) error {
	n := m.node

	switch call {
	case enginetest.Upload:
		if n.fault.Load() == failsToUpload {
			return errToyFails
		}
		if !m.spec.BF16 { // Otherwise the update is running.
			m.maybeFlipABit()
		}

	case enginetest.Quantize:
		m.maybeFlipABit()

	case enginetest.SelfTest:
		n.compute(n.machine.batchTime()/4 + time.Duration(n.machine.testTime.Load()))
		if n.machine.wrong.Load() || n.fault.Load() == failsItsTest {
			return engine.ErrWrongResults
		}

	case enginetest.Start, enginetest.Evaluate:
		n.evaluating.Store(call == enginetest.Evaluate)
		return m.run()

	case enginetest.Backward:
		if m.Width > 0 { // Machines must also die between the gather and the sum.
			n.compute(n.machine.batchTime() / 2)
		}
	}
	return nil
}

// run takes a batch's time, and lets the node's fault happen.
func (m *toy) run() error {
	m.node.compute(m.node.machine.batchTime())
	switch m.node.fault.Load() {
	case hangs:
		<-m.node.ctx.Done()
	case fails:
		return errToyFails
	}
	return nil
}

// convert is called after the update of each bucket. The state is half updated while it takes its time.
func (m *toy) convert(int, int) {
	if f := m.node.onUpdate.Load(); f != nil {
		(*f)()
	}
	m.node.compute(m.node.machine.w.pace / 4) // The host does this, so a slow device does not delay it.
}

func (m *toy) maybeFlipABit() {
	w := m.Device.Weights
	if m.node.fault.CompareAndSwap(flipsABit, fault("")) {
		w[1] = math.Float32frombits(math.Float32bits(w[1]) ^ 1<<20)
	}
}

func (m *toy) Initial(context.Context, objstore.Store) ([]float32, error) {
	w := m.Weights()
	key := rng.NewKey(m.spec.Seed, rng.ForInit)
	for i := range w {
		w[i] = key.Uniform(uint64(i)) - 0.5
	}
	return w, nil
}
