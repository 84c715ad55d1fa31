package recipe

import (
	"slices"

	"carillon/job"
	"carillon/job/layout"
	"carillon/job/rng"
	"carillon/job/tasks"
)

// This file draws steps from a sample of the examples, and divides them among the lanes as training does.

// simulatedLanes is about how many lanes a simulation has.
const simulatedLanes = 512

// sample returns the sample without the examples that exceed sequence_len. For GRPO it adds answers to the prompts.
func (r *resolver) sample() Sample {
	s := r.spec
	limit := s.SequenceLen + s.Reading().Virtual

	// Nothing is known about the lengths of GRPO's answers, so let them range from an eighth of their limit to all of it.
	trained := func(x layout.Example, eighths int) layout.Example {
		switch {
		case x == nil || slices.ContainsFunc(x, func(t layout.Text) bool { return len(t.Tokens) > limit }):
			return nil
		case s.TaskType == tasks.GRPO:
			return withAnswers(x[0], s.NumGenerations, s.MaxCompletionLength*eighths/8)
		}
		return x
	}

	all := r.facts.Tokens.Sample
	sample := Sample{AreDraws: all.AreDraws}
	for _, x := range all.Largest {
		sample.Largest = append(sample.Largest, trained(x, 8))
	}
	for i, x := range all.Examples {
		if x = trained(x, 1+i%8); x != nil {
			sample.Examples = append(sample.Examples, x)
		}
	}
	return sample
}

// withAnswers returns n texts that have different answers of the given length after a prompt.
func withAnswers(prompt layout.Text, n, length int) (x layout.Example) {
	for i := range int32(max(1, n)) {
		answer := slices.Repeat([]int32{i}, max(1, length))
		unlabeled := slices.Repeat([]int32{layout.NoLabel}, len(prompt.Tokens)-1)
		x = append(x, layout.Text{
			Tokens: slices.Concat(prompt.Tokens, answer),
			Labels: slices.Concat(unlabeled, answer, []int32{layout.NoLabel}),
		})
	}
	return x
}

// lanesPerStep returns the lanes of a simulated step. An example that is twice in a step would share all of its tokens, so a step that
// exceeds the sample gets fewer than the job's.
func lanesPerStep(s job.Spec, sample Sample) int {
	return max(1, min(s.Lanes, len(sample.Examples)/s.MicroBatchSize))
}

// simulate returns the examples of some lanes, in the order of their steps. It has a fixed seed, not the job's.
func simulate(s job.Spec, p layout.Plan, sample Sample) (lanes [][]layout.Example) {
	perStep := lanesPerStep(s, sample)
	size := perStep * s.MicroBatchSize

	// Large lanes differ little, so fewer of them are enough.
	const mostExamples = 1 << 14
	count := max(1, min(simulatedLanes, mostExamples/s.MicroBatchSize))

	var drawn []layout.Example
	for epoch := uint64(0); len(lanes) < count; {
		if len(drawn) < size {
			drawn = nil
		}
		for ; len(drawn) < size; epoch++ {
			drawn = append(drawn, sample.reordered(rng.NewKey(0, rng.ForBuckets, epoch))...)
		}

		lanes = append(lanes, balanced(p, drawn[:size], perStep)...)
		drawn = drawn[size:]
	}
	return lanes
}

// laneOfLargest returns the lane that has the largest of all examples in one step, or nothing if a simulated lane has one as large.
func laneOfLargest(s job.Spec, p layout.Plan, sample Sample, simulated [][]layout.Example) [][]layout.Example {
	tokens := func(x layout.Example) int { return layout.LoadOf(x, p.Shared).Total() }

	var largest layout.Example
	most := 0
	for _, x := range sample.Largest {
		if n := tokens(x); n > most {
			largest = x
			most = n
		}
	}

	isAsLarge := func(x layout.Example) bool { return tokens(x) >= most }
	if slices.ContainsFunc(slices.Concat(simulated...), isAsLarge) {
		return nil
	}

	perStep := lanesPerStep(s, sample)
	others := slices.DeleteFunc(slices.Clone(sample.Examples), isAsLarge)
	others = others[:min(len(others), perStep*s.MicroBatchSize-1)]
	return balanced(p, append([]layout.Example{largest}, others...), perStep)[:1]
}

// balanced returns the examples of each lane of a step, from the lane with the most tokens to that with the fewest.
func balanced(p layout.Plan, examples []layout.Example, lanes int) (all [][]layout.Example) {
	for _, indices := range p.Balance(examples, lanes) {
		var lane []layout.Example
		for _, i := range indices {
			lane = append(lane, examples[i])
		}
		all = append(all, lane)
	}
	return all
}

// reordered returns the examples in another order. Draws only begin elsewhere, because a job keeps its repetitions as far apart.
func (s Sample) reordered(key rng.Key) []layout.Example {
	if !s.AreDraws {
		return shuffled(s.Examples, key)
	}

	first := key.Uint32(0) % uint32(len(s.Examples))
	return slices.Concat(s.Examples[first:], s.Examples[:first])
}

// shuffled returns a copy of the examples in a random order (Fisher-Yates).
func shuffled(examples []layout.Example, key rng.Key) []layout.Example {
	examples = slices.Clone(examples)
	for i := range examples {
		j := key.Uint32(uint64(i)) % uint32(i+1)
		examples[i], examples[j] = examples[j], examples[i]
	}
	return examples
}

// SimulateLanes returns the work of some lanes of a job, in the order of their steps. It returns nil while the data is not known.
func SimulateLanes(s job.Spec, f Facts) (loads []layout.Load) {
	sample := (&resolver{spec: s, facts: f}).sample()
	if len(sample.Examples) == 0 || s.IsFitted() {
		return nil
	}

	p := s.LanePlan()
	for _, examples := range simulate(s, p, sample) {
		loads = append(loads, layout.LoadOf(slices.Concat(examples...), p.Shared))
	}
	return loads
}
