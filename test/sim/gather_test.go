package sim

import (
	"hash/crc32"
	"math"
	"slices"
	"testing"

	"carillon/allreduce"
	"carillon/internal/floatbytes"
	"carillon/job/rng"
	"carillon/objectives/grader"
	"carillon/shard"
	"carillon/train"
)

// This file makes the toy a train.Objective whose weights depend on every output of every lane, and on their order.

func (m *toy) Width() int { return 2 }

func (m *toy) Forward(b *shard.Batch, dropout rng.Key, yield func() error) (train.Paused, error) {
	var rows shard.Batch
	for _, g := range b.Groups {
		rows.Tokens = append(rows.Tokens, g.Rows[0].Tokens...)
	}
	pass, err := m.Start(&rows, dropout)
	if err == nil {
		err = yield()
	}
	if err != nil {
		return nil, err
	}
	p := &paused{backward: pass.(*backward), toy: m}
	p.loss = 0
	for i := range b.Rows * m.Width() {
		p.outputs = append(p.outputs, m.w[i]+p.key.Uniform(uint64(i)))
	}
	return p, nil
}

func (m *toy) BatchLoss(batches []shard.Batch, outputs [][]float32) (weights [][]float32, c allreduce.Counters) {
	all := float32(crc32.ChecksumIEEE(floatbytes.Of(slices.Concat(outputs...))) % 1000)
	for lane, b := range batches {
		weights = append(weights, []float32{all + float32(lane)})
		c[allreduce.Groups] += int64(b.Real)
	}
	c[allreduce.Tokens], c[allreduce.FirstMetric] = c[allreduce.Groups], int64(all)
	c.AddLoss(all / 100)
	return weights, c
}

type paused struct {
	*backward
	toy     *toy
	outputs []float32
}

func (p *paused) Counters() allreduce.Counters { return allreduce.Counters{} }
func (p *paused) Outputs() []float32           { return p.outputs }
func (p *paused) SetWeights(w []float32)       { p.key[0] ^= math.Float32bits(w[0]) }

// Next takes time, so that machines also die between the gather and the sum.
func (p *paused) Next(add func(int, []float32)) (float32, error) {
	p.toy.node.compute(p.toy.node.machine.batchTime() / 2)
	return p.backward.Next(add)
}

func TestAClusterRefusesAGraderProgram(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.addMachine()
		const keys = `task_type: grpo
method: lora
max_steps: 2
graders: [{type: program, program: "#!/bin/sh\nexit 1"}]
`
		w.judge.excuse("a", grader.ErrNotAllowed.Error())
		w.mustSubmit("a", &toyJob{keys: keys}, "")
		w.mustFail("a", grader.ErrNotAllowed.Error())
	})
}
