package shard

import "slices"

// Check returns an error if the sampler does not fit the examples, as Set.Check does.
func (x Index) Check(p Sampler) error { return x.set.Check(p) }

// Longest returns the most tokens of an example, and of a target.
func (x Index) Longest() (tokens, target int) { return x.set.MaxLen(), x.set.MaxTarget() }

// Examples returns the indices in the shard of the examples that a step draws. It is counted from 0, and may be a skipped one.
func (x Index) Examples(p Sampler, step uint64) (examples []int) {
	first, n := x.set.positionsOf(p, step)
	for position := first; position < first+n; position++ {
		examples = append(examples, x.set.example(p, position))
	}
	return examples
}

// Outline returns the index among the outlines of the example with the given index in the shard, or -1 if there is none.
func (x Index) Outline(example int) int { return slices.Index(x.places, example) }

// FirstDraws returns the indices among the outlines of the first n examples that a job with seed 0 draws. balanced is as in Sampler.
func (x Index) FirstDraws(n int, balanced bool) []int {
	positions := map[int][]int{} // by the example's index in the shard
	for position := range n {
		example := x.set.example(Sampler{Balanced: balanced}, uint64(position))
		positions[example] = append(positions[example], position)
	}

	draws := make([]int, n)
	for outline, example := range x.places {
		for _, position := range positions[example] {
			draws[position] = outline
		}
	}
	return draws
}

// StepsWith returns the steps from first to last, counted from 1, that draw one of the examples.
func (x Index) StepsWith(p Sampler, examples []int, first, last uint64) (steps []uint64) {
	for step := first; step <= last; step++ {
		if slices.ContainsFunc(x.Examples(p, step-1), func(i int) bool { return slices.Contains(examples, i) }) {
			steps = append(steps, step)
		}
	}
	return steps
}
