package shard

import (
	"slices"

	"carillon/job/rng"
	"carillon/job/tasks"
)

// Batch holds the examples of a lane as row-major tensors of shape [Rows, Len], padded on the right. In training, a model reads only
// their Texts, without that padding. Refilling a batch reuses its memory. For inference, Labels and Targets may be nil.
type Batch struct {
	Task      tasks.Task
	Rows, Len int
	Real      int     // number of examples, which are in the leading rows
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

	picks  []pick  // the examples in the rows that are not padding
	words  []int32 // buffer for reading one example
	origin origin  // zero unless the batch is for training
}

// Batch fills b with the micro-batch of a lane at a step. Both are counted from 0. With n = Lanes*MicroBatch, a
// step takes the next n positions of the job's sequence of examples, from p.Fork.PositionAfter(step, n). They are divided
// among the lanes by layout.Plan.Balance, so lane 0 has the most tokens. b gets a row for each example of the lane.
//
// The examples are divided once for all lanes of a step, and buffers are reused. Calls with different b may run
// concurrently. The sampler must have passed Check.
func (s *Set) Batch(b *Batch, p Sampler, step uint64, lane int) {
	b.picks = append(b.picks[:0], s.lanesOf(p, step)[lane]...)
	s.trainingRows(b, p)
}

// BatchOf fills b with one example alone.
func (s *Set) BatchOf(b *Batch, p Sampler, d Draw) {
	b.picks = append(b.picks[:0], d.pick)
	s.trainingRows(b, p)
}

// trainingRows fills b with a row for each of b.picks, and masks or drops tokens as in training.
func (s *Set) trainingRows(b *Batch, p Sampler) {
	s.rows(b, p)
	b.origin = origin{set: s, sampler: p}

	for i, x := range b.picks {
		switch {
		case b.Task == tasks.MaskedLM:
			s.maskRow(b, i, p, MaskKey(p.Seed, x.position))
		case p.TokenDropout > 0:
			s.dropTokens(b, i*b.Len, x, p)
		}
	}
}

// rows fills b with the examples in b.picks, padded to the longest.
func (s *Set) rows(b *Batch, p Sampler) {
	b.origin = origin{}

	longest := 0
	longestTarget := 0
	for _, x := range b.picks {
		longest = max(longest, x.tokens)
		longestTarget = max(longestTarget, s.entry(x.example).labels)
	}

	if s.header.info.Task.HasGroups() {
		i, _ := slices.BinarySearch(p.Buckets, longest)
		s.groups(b, p.Buckets[i])
		return
	}

	b.reset(len(b.picks), longest, len(b.picks))
	b.resetTargets(s.header.info, longestTarget)

	for row, picked := range b.picks {
		var x Example
		x, b.words = s.read(s.entry(picked.example), b.words)
		b.setTokens(row, x)
		b.setLabels(row, x, s.header.info.DecoderStart)
	}
}

// Size returns the number of the batch's tokens and targets, without padding.
func (b *Batch) Size() (n int) {
	for _, g := range b.Groups {
		for _, r := range g.Rows {
			n += len(r.Tokens)
		}
	}

	for _, segment := range b.Mask {
		n += int(min(segment, 1))
	}
	for _, target := range b.Targets {
		if target != Ignore {
			n++
		}
	}
	return n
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
