package shard

import (
	"slices"

	"carillon/job/rng"
	"carillon/job/tasks"
)

// Batch is the input of one forward and backward pass: row-major tensors of shape [Rows, Len]. Refilling a batch
// reuses its memory. For inference, Labels and Targets may be nil.
type Batch struct {
	Task      tasks.Task
	Rows, Len int
	Real      int     // number of leading rows that hold an example; the rest is padding
	Tokens    []int32 // [Rows*Len], 0 on padding

	// Labels, [Rows*Len], are for tasks with a label for each token. They are not shifted, as in Hugging Face. Ignore
	// marks tokens without loss: prompts, padding and empty rows. For other tasks they are all Ignore.
	Labels []int32

	// Mask, [Rows*Len], is 0 on padding, else the number of the token's segment in its row, from 1.
	Mask []int32

	// TargetLen is the width of Targets: 1 for a class or a number, the number of classes for a set of classes, the
	// length of a decoder's rows, else 0.
	TargetLen int

	// Targets, [Rows*TargetLen], are classes, the bits of a float32, or token ids; for a set of classes 1 for each class
	// that the text has, else 0. Ignore on padding and empty rows.
	Targets []int32

	// DecoderTokens, [Rows*TargetLen], are the inputs of an encoder-decoder model's decoder: the targets shifted right,
	// with DecoderStart first and 0 for Ignore, as in Hugging Face's T5.
	DecoderTokens []int32

	// Groups replace all tensors for a task with groups. Real is then the number of groups, and Rows the total
	// number of their rows.
	Groups []Group

	picks []pick  // the examples of the real rows
	words []int32 // buffer for reading one example
}

// Batch fills b with the rows of a lane in [0, Lanes) at a step, counted from 0. A step has the
// examples of the Lanes*MicroBatch positions from step*Lanes*MicroBatch on. They are sorted by
// length, equal ones by position: lane 0 gets the longest, and empty rows come last.
//
// The lanes of a step share one sort, and need no new memory after the first steps. Calls with
// different b may run at the same time. The sampler must have passed Check.
func (s *Set) Batch(b *Batch, p Sampler, step uint64, lane int) {
	b.picks = s.lanePicks(b.picks, p, step, lane)
	s.rows(b, p)

	for i, x := range b.picks {
		switch {
		case b.Task == tasks.MaskedLM:
			s.maskRow(b, i, p, MaskKey(p.Seed, x.position))
		case p.TokenDropout > 0:
			s.dropTokens(b, i, p, x.position)
		}
	}
}

// evalLen returns how many validation examples the sampler evaluates.
func (s *Set) evalLen(p Sampler) int {
	if p.EvalExamples > 0 {
		return min(p.EvalExamples, s.ValidationLen())
	}
	return s.ValidationLen()
}

// EvalBatches returns the number of evaluation batches: batch j, in
// [0, EvalBatches), belongs to lane j mod Lanes.
func (s *Set) EvalBatches(p Sampler) int {
	return (s.evalLen(p) + p.evalRows() - 1) / p.evalRows()
}

// EvalBatch fills b with evaluation batch j. The evaluated examples are sorted as those of a step
// are. Neither they nor their masked tokens depend on the seed. The last batch may have empty rows.
func (s *Set) EvalBatch(b *Batch, p Sampler, j int) {
	b.picks = s.evalPicks(b.picks, p, j)
	s.rows(b, p)
	if b.Task != tasks.MaskedLM {
		return
	}

	for i, x := range b.picks {
		s.maskRow(b, i, p, ValidationMaskKey(b.Tokens[i*b.Len:][:x.tokens]))
	}
}

// rows fills the first rows of b with the examples in b.picks.
func (s *Set) rows(b *Batch, p Sampler) {
	if s.header.info.Task.HasGroups() {
		s.groups(b, p)
		return
	}

	b.reset(p.MicroBatch, p.length(b.picks), len(b.picks))
	b.resetTargets(s.header.info, p.TargetLen)

	for row, picked := range b.picks {
		var x Example
		x, b.words = s.read(s.entry(picked.example), b.words)
		b.setTokens(row, x)
		b.setLabels(row, x, s.header.info.DecoderStart)
	}
}

// length returns the padded length of a batch of these examples.
func (p Sampler) length(picks []pick) int {
	longest := 0
	for _, x := range picks {
		longest = max(longest, x.tokens)
	}
	return bucket(p.Buckets, longest)
}

// bucket returns the smallest length bucket that holds n tokens.
func bucket(buckets []int, n int) int {
	i, _ := slices.BinarySearch(buckets, n)
	return buckets[i]
}

// dropTokens replaces a random fraction of a row's tokens by Blank. The example's position decides
// which. The first token of each segment stays, because it may mark the start of a text.
func (s *Set) dropTokens(b *Batch, row int, p Sampler, position uint64) {
	key := rng.NewKey(p.Seed, rng.ForTokenDropout, position)
	at := row * b.Len
	tokens := b.Tokens[at : at+b.Len]
	mask := b.Mask[at : at+b.Len]

	for i := 1; i < len(mask) && mask[i] != 0; i++ {
		if mask[i] == mask[i-1] && float64(key.Uniform(uint64(i))) < p.TokenDropout {
			tokens[i] = s.header.info.Blank
		}
	}
}

// Predicted returns the number of predictions that have a loss: tokens, or rows for a task that is PerText. A row's first
// token is not predicted as a next token, because there is none before it.
func (b *Batch) Predicted() int64 {
	predictsFirst := true
	switch b.Task.Output() {
	case tasks.ClassSet:
		return int64(b.Real)
	case tasks.NextTokens:
		predictsFirst = false
	case tasks.MaskedTokens, tasks.TargetTokens, tasks.OneClass, tasks.TokenClasses, tasks.Number, tasks.Vector:
	}

	var n int64
	for i, label := range b.Labels {
		if label != Ignore && (predictsFirst || i%b.Len != 0) {
			n++
		}
	}
	for _, target := range b.Targets {
		if target != Ignore {
			n++
		}
	}
	return n
}
