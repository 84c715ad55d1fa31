package sim

import (
	"context"
	"errors"
	"hash/crc32"
	"math"
	"slices"
	"time"

	"carillon/cluster/node"
	"carillon/job"
	"carillon/job/rng"
	"carillon/objstore"
	"carillon/shard"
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
	flipsABit     fault = "a bit of the weights flips" // once
)

var errToyFails = errors.New("the toy fails")

// toy is a model whose gradient depends on its weights, its batch, the dropout key and the backend.
type toy struct {
	node *nodeProcess
	spec job.Spec
	w    []float32
}

// newModel returns a node's model. With method full its gradient has three parts.
func newModel(n *nodeProcess, spec job.Spec) *node.Model {
	m := &node.Model{
		Device: &toy{node: n, spec: spec}, Params: []train.Param{{Name: "w", Size: size, Decay: true}},
		Fingerprint: n.machine.fingerprint(), Kind: n.machine.kind,
	}
	m.Parts = partsOf(spec)
	if spec.TaskType.HasGroups() {
		m.Objective = m.Device.(*toy)
	}
	return m
}

func partsOf(spec job.Spec) []int {
	if spec.Method == "full" {
		return []int{0, 256, 400}
	}
	return []int{0}
}

func (m *toy) Weights() []float32                 { return make([]float32, size) }
func (m *toy) ReadBack(string) ([]float32, error) { return slices.Clone(m.w), nil }
func (m *toy) Devices() ([]int, int)              { return make([]int, m.node.machine.devices), 0 }
func (m *toy) Faulty() []int                      { return nil }
func (m *toy) Close()                             {}

// Concurrency is the call that the watchdog does not see.
func (m *toy) Concurrency() int {
	if m.node.fault.Load() == hostHangs {
		<-m.node.ctx.Done()
	}
	return max(1, m.node.machine.devices)
}

func (m *toy) Test() error {
	m.node.compute(m.node.machine.batchTime()/4 + time.Duration(m.node.machine.testTime.Load()))
	if m.node.machine.wrong.Load() {
		return train.ErrWrongResults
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

func (m *toy) Initial(context.Context, objstore.Store) ([]float32, error) {
	w, key := m.Weights(), rng.NewKey(m.spec.Seed, rng.ForInit)
	for i := range w {
		w[i] = key.Uniform(uint64(i)) - 0.5
	}
	return w, nil
}

// Upload returns the device's own memory, as the CPU's backend does.
func (m *toy) Upload(flat []float32) ([]float32, error) {
	if m.node.fault.Load() == failsToUpload {
		return nil, errToyFails
	}
	if m.w == nil {
		m.w = m.Weights()
	}
	if &m.w[0] != &flat[0] {
		copy(m.w, flat)
	}
	if m.node.fault.CompareAndSwap(flipsABit, fault("")) {
		m.w[1] = math.Float32frombits(math.Float32bits(m.w[1]) ^ 1<<20)
	}
	return m.w, nil
}

func (m *toy) Loss(b *shard.Batch) (float32, error) {
	m.node.evaluating.Store(true)
	err := m.run()
	return m.loss(b), err
}

// loss goes up and down with the steps, so that the best state is not the last one.
func (m *toy) loss(b *shard.Batch) float32 {
	return float32(hash(b)%100)/100 + float32(math.Float32bits(m.w[0])%1000)/100
}

func (m *toy) Start(b *shard.Batch, dropout rng.Key) (train.Backward, error) {
	m.node.evaluating.Store(false)
	if err := m.run(); err != nil {
		return nil, err
	}
	backend := crc32.ChecksumIEEE([]byte(m.node.machine.fingerprint()))
	key := rng.NewKey(hash(b), rng.ForFingerprint, uint64(dropout[0]), uint64(dropout[1]), uint64(backend))
	return &backward{w: m.w, parts: partsOf(m.spec), key: key, loss: m.loss(b)}, nil
}

func hash(b *shard.Batch) (h uint64) {
	for _, token := range b.Tokens {
		h = h*31 + uint64(token)
	}
	return h
}

type backward struct {
	w     []float32 // the weights whose gradient is still to come
	parts []int     // where they begin
	key   rng.Key
	loss  float32
}

func (b *backward) Next(add func(int, []float32)) (float32, error) {
	from := b.parts[len(b.parts)-1]
	grad := make([]float32, len(b.w)-from)
	for i := range grad {
		grad[i] = b.w[from+i]*0.25 + b.key.Uniform(uint64(from+i)) - 0.5
	}
	add(0, grad)
	b.w, b.parts = b.w[:from], b.parts[:len(b.parts)-1]
	return b.loss, nil
}

func (b *backward) Close() error { return nil }
