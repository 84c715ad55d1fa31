package sim

import (
	"context"
	"hash/crc32"
	"math"
	"slices"

	"carillon/cluster/node"
	"carillon/job"
	"carillon/objstore"
	"carillon/shard"
	"carillon/train"
)

// size is the model's number of parameters.
const size = 600

// usualBackend is the fingerprint of nearly all machines.
const usualBackend = "aa"

// toy is a model whose gradient depends on its weights, its batch, the dropout key and the backend.
type toy struct {
	node *nodeProcess
	spec job.Spec
	w    []float32
}

// newModel returns a node's model. With method full its gradient has three parts.
func newModel(n *nodeProcess, spec job.Spec) *node.Model {
	m := &node.Model{
		Device: &toy{node: n, spec: spec}, Params: []train.Param{{Name: "w", Size: size, Decay: true}}, Fingerprint: n.machine.backend,
	}
	m.Parts = partsOf(spec)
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
func (m *toy) Concurrency() int                   { return 1 }
func (m *toy) Devices() (int, int) {
	return int(m.node.machine.name[len(m.node.machine.name)-1] % 3), 0
}                     // so machines get unequal shares
func (m *toy) Close() {}

func (m *toy) Initial(context.Context, objstore.Store) ([]float32, error) {
	w, key := m.Weights(), job.NewRandomKey(m.spec.Seed, job.ForInit)
	for i := range w {
		w[i] = key.Uniform(uint64(i)) - 0.5
	}
	return w, nil
}

// Upload returns the device's own memory, as the CPU's backend does.
func (m *toy) Upload(flat []float32) ([]float32, error) {
	if m.w == nil {
		m.w = m.Weights()
	}
	if &m.w[0] != &flat[0] {
		copy(m.w, flat)
	}
	return m.w, nil
}

func (m *toy) Loss(b *shard.Batch) (float32, error) {
	m.node.evaluating.Store(true)
	m.node.compute(m.node.machine.batchTime())
	return m.loss(b), nil
}

// loss goes up and down with the steps, so that the best state is not the last one.
func (m *toy) loss(b *shard.Batch) float32 {
	return float32(hash(b)%100)/100 + float32(math.Float32bits(m.w[0])%1000)/100
}

func (m *toy) Start(b *shard.Batch, dropout job.RandomKey) (train.Backward, error) {
	m.node.evaluating.Store(false)
	m.node.compute(m.node.machine.batchTime())
	backend := crc32.ChecksumIEEE([]byte(m.node.machine.backend))
	key := job.NewRandomKey(hash(b), job.ForFingerprint, uint64(dropout[0]), uint64(dropout[1]), uint64(backend))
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
	key   job.RandomKey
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
