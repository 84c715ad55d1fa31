package recipe

import (
	"cmp"
	"math"
	"slices"

	"carillon/job"
	"carillon/job/layout"
	"carillon/job/tasks"
)

// This file fits job.Batching.Layout to simulated lanes. A real lane that exceeds every simulated one takes another pass.

// fitLayout returns the shapes of the job's lanes, or the zero value while the sample is not known.
func (r *resolver) fitLayout() layout.Plan {
	s := r.spec
	sample := r.sample()
	if len(sample.Examples) == 0 || s.Lanes < 1 || s.MicroBatchSize < 1 || !areBuckets(s.LengthBuckets) || s.IsFitted() {
		return layout.Plan{}
	}

	// A lane may take the examples for which another has no room, except in GRPO, which samples a fixed number of prompts at once.
	p := layout.Plan{Longest: r.longestText(), Examples: 2*s.MicroBatchSize - 1}
	if s.TaskType == tasks.GRPO {
		p.Examples = s.MicroBatchSize
	}

	if r.mayShare() {
		p.Shared = p.Longest.Tokens
		p.Shared = longestSharedBeginning(simulate(s, p, sample), p.Shared)
	}

	lanes := simulate(s, p, sample)
	lanes = append(lanes, laneOfLargest(s, p, sample, lanes)...)
	p.Examples = s.MicroBatchSize

	var loads []layout.Load
	for _, examples := range lanes {
		load := layout.LoadOf(slices.Concat(examples...), p.Shared)
		loads = append(loads, load)
		p.Examples = max(p.Examples, len(examples))
		p.Texts = max(p.Texts, load.Texts)
	}

	p.Sizes = r.sizes(loads, p.Longest)
	for _, examples := range lanes {
		if n := len(p.Split(slices.Concat(examples...), 1)); n > 1 {
			p.Passes = max(p.Passes, n)
		}
	}

	if s.TaskType.PredictsTokens() {
		p.Chunk = r.chunk(loads)
	}
	return p
}

// mayShare reports whether the job's texts may share their beginnings. That takes a model in which no token sees a later one, and
// inputs that do not differ from text to text at random.
func (r *resolver) mayShare() bool {
	return r.facts.Base.Decoder && r.spec.NeftuneNoiseAlpha == 0 && r.spec.TokenDropout == 0
}

// longestText returns the length of the longest text that the model reads, with its virtual tokens.
func (r *resolver) longestText() layout.Size {
	longest := r.facts.Tokens.Longest
	tokens := min(longest.Example, r.spec.LongestBucket()) + r.spec.MaxCompletionLength + r.spec.Reading().Virtual
	return paddedSize(layout.Size{Tokens: tokens, Targets: longest.Target})
}

// longestSharedBeginning returns how many tokens texts should share at most. Sharing makes the slots of attention longer, and recurrent
// layers slower, so it must save a twentieth of the tokens, and a few texts that are almost equal must not raise the limit.
func longestSharedBeginning(lanes [][]layout.Example, longest int) int {
	var lengths []int
	tokens := 0
	for _, examples := range lanes {
		texts := slices.Concat(examples...)
		lengths = append(lengths, layout.SharedLengths(texts, longest)...)
		tokens += layout.LoadOf(texts, 0).Tokens
	}

	saved := func(limit int) (n int) {
		for _, length := range lengths {
			n += min(length, limit)
		}
		return n
	}

	most := saved(longest)
	if 20*most < tokens {
		return 0
	}

	limit := job.PaddedLength(1)
	for 100*(most-saved(limit)) > tokens-most {
		limit = job.PaddedLength(limit + 1)
	}
	return limit
}

// sizes returns the sizes that the lanes are padded to.
func (r *resolver) sizes(loads []layout.Load, longest layout.Size) []layout.Size {
	if areBuckets(r.spec.PackedLengths) {
		return job.SizesOf(r.spec.PackedLengths, longest)
	}

	// Each size is compiled when a node starts, and must repay that. A large model trains about this many tokens on a GPU meanwhile,
	// and usually runs three epochs. The recipe's own number must not count, because a job may be extended.
	const (
		whileCompiling = 50_000
		epochs         = 3
	)

	most := maxBuckets
	saving := 0.05
	if r.facts.Base.Width > smallWidth {
		most = 2 * maxBuckets
		saving = min(max(whileCompiling/float64(epochs*r.facts.Tokens.Epoch.Tokens), 0.01), saving)
	}
	if r.wrote("length_buckets") {
		most = len(r.spec.LengthBuckets)
	}

	var needed []layout.Size
	for _, load := range loads {
		needed = append(needed, paddedSize(load.Size))
	}
	return chooseSizes(needed, longest, most, saving)
}

// paddedSize rounds up to a multiple of 8, and to one of eight lengths per doubling. Standard lengths let jobs share cached programs.
func paddedSize(s layout.Size) layout.Size {
	padded := func(n int) int {
		step := 8
		for 16*step < n {
			step *= 2
		}
		return (n + step - 1) / step * step
	}
	return layout.Size{Tokens: padded(s.Tokens), Targets: padded(s.Targets)}
}

// chooseSizes picks up to the given number of sizes, by ascending Total, for lists that need the given ones. The last holds all of these,
// and least. Each other size must save the given fraction of the padded tokens.
func chooseSizes(needed []layout.Size, least layout.Size, most int, saving float64) []layout.Size {
	count := map[layout.Size]int{}
	var candidates []layout.Size
	largest := least

	for _, size := range needed {
		count[size]++
		if count[size] == 1 {
			candidates = append(candidates, size)
		}
		largest = largest.Max(size)
	}

	tokens := func(sizes []layout.Size) (total int) {
		for _, size := range candidates {
			padded := math.MaxInt
			for _, s := range sizes {
				if s.Holds(size) {
					padded = min(padded, s.Total())
				}
			}
			total += count[size] * padded
		}
		return total
	}

	// improve replaces sizes[i] by the candidate that saves the most.
	improve := func(sizes []layout.Size, i int) {
		best := sizes[i]
		fewest := tokens(sizes)
		for _, sizes[i] = range candidates {
			if n := tokens(sizes); n < fewest {
				best = sizes[i]
				fewest = n
			}
		}
		sizes[i] = best
	}

	chosen := []layout.Size{largest}
	for len(chosen) < most {
		// With one more size, each of the others may have a better place.
		more := append(slices.Clone(chosen), largest)
		for range 2 {
			for i := len(more) - 1; i > 0; i-- {
				improve(more, i)
			}
		}

		if float64(tokens(more)) > (1-saving)*float64(tokens(chosen)) {
			break
		}
		chosen = more
	}

	slices.SortFunc(chosen, func(a, b layout.Size) int { return cmp.Or(a.Total()-b.Total(), a.Tokens-b.Tokens) })
	return slices.Compact(chosen)
}

// chunk returns how many labels get their logits at a time. A large chunk is often partly empty, and each reads all of the head's weights.
func (r *resolver) chunk(loads []layout.Load) int {
	// Reading them takes about as long as this many labels do: on a CPU, or on the GPUs that a large model needs.
	reading := 32
	if r.facts.Base.Width > smallWidth {
		reading = 256
	}
	if r.spec.Method == "full" {
		reading *= 4 // Each chunk also adds to their gradient.
	}

	most := 1
	for _, load := range loads {
		most = max(most, load.Labels)
	}

	best := 0
	least := math.MaxInt
	for size := job.PaddedLength(1); size <= job.PaddedLength(most); size = job.PaddedLength(size + 1) {
		work := 0
		for _, load := range loads {
			work += max(1, (load.Labels+size-1)/size) * (size + reading)
		}

		if work < least {
			best = size
			least = work
		}
	}
	return best
}
