package sim

import (
	"hash/crc32"
	"slices"
	"testing"

	"carillon/allreduce"
	"carillon/internal/floatbytes"
	"carillon/objectives/grader"
	"carillon/shard"
)

// batchLoss is a loss whose gradient depends on every output of every lane, and on their order.
func batchLoss(batches []shard.Batch, outputs [][]float32) (weights [][]float32, c allreduce.Counters) {
	all := float32(crc32.ChecksumIEEE(floatbytes.Of(slices.Concat(outputs...))) % 1000)
	for lane, b := range batches {
		weights = append(weights, []float32{all + float32(lane)})
		c[allreduce.Groups] += int64(b.Real)
	}

	c[allreduce.Tokens] = c[allreduce.Groups]
	c[allreduce.FirstMetric] = int64(all)
	c.AddLoss(all / 100)
	return weights, c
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
