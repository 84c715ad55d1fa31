package engine_test

import (
	"slices"
	"testing"

	"carillon/allreduce"
	"carillon/engine"
	"carillon/engine/enginetest"
	"carillon/shard"
)

// threeLanes describes a step of three lanes on one device.
type threeLanes struct {
	buckets      engine.Buckets
	onHost       bool // whether the host quantizes
	hasBatchLoss bool
	prepared     []int // the lanes of an earlier roster, on which the node has worked ahead
}

// run returns the sums of all buckets, and the most lanes that have held activations at once.
func (c threeLanes) run(t *testing.T, runsAhead bool) (sums []int32, mostActive int) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	d := &enginetest.Device{Buckets: c.buckets, Weights: make([]float32, c.buckets[c.buckets.Count()])}

	// The gradient grows with the weights, so each bucket has other exponents.
	for i := range d.Weights {
		d.Weights[i] = 1000 / float32(i+1)
	}

	m := enginetest.Model(c.buckets, d)
	m.QuantizesOnDevice = !c.onHost
	m.StreamsWeights = !c.onHost && !c.hasBatchLoss
	m.RunsAhead = func(int) bool { return runsAhead }

	if c.hasBatchLoss {
		d.Width = 2
		m.BatchLoss = &engine.BatchLoss{Width: d.Width}
		m.BatchLoss.Compute = func(_ []shard.Batch, outputs [][]float32) ([][]float32, allreduce.Counters) {
			return outputs, allreduce.Counters{}
		}
	}

	e := engineOf(t, m)
	for more := true; more; {
		var err error
		more, err = e.Begin(0, c.prepared).Prepare(t.Context())
		check(err)
	}

	step := e.Begin(0, []int{0, 1, 2})
	defer step.End()

	if c.hasBatchLoss {
		check(step.Gather(t.Context(), func([][]float32) error { return nil }))
	}

	for bucket := c.buckets.Count() - 1; bucket >= 0; bucket-- {
		_, err := step.Backward(t.Context(), bucket)
		check(err)

		sum := make([]int32, c.buckets.Size(bucket))
		exps := make([]byte, allreduce.Blocks(len(sum)))
		step.MaxExponents(exps)

		finish, err := step.Quantize(bucket, sum, exps)
		check(err)
		check(finish())
		sums = append(sums, sum...)
	}
	return sums, d.MostActive()
}

func TestLanesThatRunAheadHoldActivationsOneAtATime(t *testing.T) {
	several := engine.Buckets{0, 300, 600, 1000}

	for name, c := range map[string]threeLanes{
		"several buckets":                 {buckets: several},
		"prepared":                        {buckets: several, prepared: []int{0, 1, 2}},
		"the last lane is prepared":       {buckets: several, prepared: []int{2}},
		"in-batch negatives":              {buckets: several, hasBatchLoss: true},
		"in-batch negatives, on the host": {buckets: engine.Buckets{0, 300}, hasBatchLoss: true, onHost: true, prepared: []int{1}},
	} {
		t.Run(name, func(t *testing.T) {
			want, together := c.run(t, false)
			got, ahead := c.run(t, true)

			if together != 3 || ahead != 1 {
				t.Errorf("%d lanes hold activations at once, and %d if they run ahead; want 3 and 1", together, ahead)
			}
			if !slices.Equal(got, want) || slices.Max(want) == 0 {
				t.Errorf("the sums begin with %v, want %v", got[:8], want[:8])
			}
		})
	}
}
