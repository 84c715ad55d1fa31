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
	Real      int     // number of examples: those in the leading rows, or all in the one row of a packed lane
	Tokens    []int32 // [Rows*Len], 0 on padding

	// Labels, [Rows*Len], holds a label for each token. As in Hugging Face, the labels are not shifted. Ignore marks
	// tokens without loss: prompts, padding and empty rows. If the task does not label tokens, all labels are Ignore.
	Labels []int32

	// Mask, [Rows*Len], numbers the segments (texts) of each row from 1, and is 0 on padding. A row with two texts
	// may have the mask 1 1 1 2 2 0 0.
	Mask []int32

	// TargetLen is the length of each row of Targets. It is 0 if the task uses Labels instead.
	TargetLen int

	// Targets, [Rows*TargetLen], holds the expected output of each row, with Ignore on padding and empty rows:
	//   - tasks.OneClass: one value, the class.
	//   - tasks.Number: one value, the bits of a float32.
	//   - tasks.ClassSet: a multi-hot vector with a 0 or 1 for each class.
	//   - tasks.TargetTokens: the token ids that the decoder should produce.
	Targets []int32

	// DecoderTokens, [Rows*TargetLen], are the inputs of an encoder-decoder model's decoder. As in Hugging Face's T5,
	// each row is the decoder's start token, followed by the targets shifted right, with Ignore replaced by 0.
	DecoderTokens []int32

	// Groups is used instead of the tensors above if an example consists of several rows, such as a chosen and a
	// rejected answer. Real is then the number of groups, and Rows the total number of their rows.
	Groups []Group

	picks []pick  // the examples in the rows that are not padding
	words []int32 // buffer for reading one example
}

// Batch fills b with the micro-batch of a lane at a step. Both are counted from 0. With n = Lanes*MicroBatch, a
// step takes the next n positions of the job's sequence of examples, from p.Fork.PositionAfter(step, n). They are sorted
// by length, with ties broken by position. Lane 0 gets the longest examples, and empty rows come last. With
// p.PackedLengths, each lane instead gets examples with about the same number of tokens, in one row, and lane 0 the most. b.Real
// then counts these examples, and may exceed b.Rows.
//
// The examples are sorted once for all lanes of a step, and buffers are reused. Calls with different b may run
// concurrently. The sampler must have passed Check.
func (s *Set) Batch(b *Batch, p Sampler, step uint64, lane int) {
	b.picks = s.lanePicks(b.picks, p, step, lane)
	if p.PackedLengths != nil {
		s.packedRow(b, p)
		return
	}
	s.paddedRows(b, p)
}

// BatchOf fills b with one example alone. The batch has the shape of a validation batch.
func (s *Set) BatchOf(b *Batch, p Sampler, d Draw) {
	b.picks = append(b.picks[:0], d.pick)
	s.paddedRows(b, p)
}

// paddedRows fills b with a row for each of b.picks, and masks or drops tokens as in training.
func (s *Set) paddedRows(b *Batch, p Sampler) {
	s.rows(b, p)
	for i, x := range b.picks {
		switch {
		case b.Task == tasks.MaskedLM:
			s.maskRow(b, i, p, MaskKey(p.Seed, x.position))
		case p.TokenDropout > 0:
			s.dropTokens(b, i*b.Len, x, p)
		}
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

// packedRow fills b with one row, in which each of b.picks is a segment. The task must be to predict the next token.
func (s *Set) packedRow(b *Batch, p Sampler) {
	rows, length := p.laneShape(b.picks)
	b.reset(rows, length, len(b.picks))
	b.resetTargets(s.header.info, p.TargetLen)

	at := 0
	for i, picked := range b.picks {
		var x Example
		x, b.words = s.read(s.entry(picked.example), b.words)
		if x.Labels == nil { // A plain text has its tokens as labels.
			x.Labels = x.Tokens
		}

		copy(b.Tokens[at:], x.Tokens)
		copy(b.Labels[at:], x.Labels)
		b.Labels[at] = Ignore // No token of the example comes before its first one.
		for k := range x.Tokens {
			b.Mask[at+k] = int32(i + 1)
		}

		if p.TokenDropout > 0 {
			s.dropTokens(b, at, picked, p)
		}
		at += len(x.Tokens)
	}
}

// laneShape returns the number of rows and the padded length of a lane of a training step with these examples.
func (p Sampler) laneShape(picks []pick) (rows, length int) {
	if p.PackedLengths == nil {
		return p.MicroBatch, p.length(picks)
	}

	tokens := 0
	for _, x := range picks {
		tokens += x.tokens
	}
	return 1, bucket(p.PackedLengths, tokens)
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

// dropTokens applies token dropout to the example x, which begins at b.Tokens[at]. It replaces each token, with probability
// p.TokenDropout, by the shard's placeholder token (Info.Blank). The example's position seeds the random numbers. The first token
// of each of its texts is kept, because it may be a start token such as [CLS].
func (s *Set) dropTokens(b *Batch, at int, x pick, p Sampler) {
	key := rng.NewKey(p.Seed, rng.ForTokenDropout, x.position)
	tokens := b.Tokens[at : at+x.tokens]
	mask := b.Mask[at : at+x.tokens]

	for i := 1; i < len(mask); i++ {
		if mask[i] == mask[i-1] && float64(key.Uniform(uint64(i))) < p.TokenDropout {
			tokens[i] = s.header.info.Blank
		}
	}
}

// Predicted returns the number of predictions that contribute to the loss. It counts rows if the task makes one
// prediction per text, and tokens otherwise.
func (b *Batch) Predicted() int64 {
	predictsFirst := true
	switch b.Task.Output() {
	case tasks.ClassSet:
		return int64(b.Real)
	case tasks.NextTokens:
		// The first token of a row has no preceding token to be predicted from.
		predictsFirst = false
	case tasks.MaskedTokens, tasks.TargetTokens, tasks.OneClass, tasks.TokenClasses, tasks.Number, tasks.Vector:
		// Every label and target counts.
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
