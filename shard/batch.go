package shard

import (
	"encoding/binary"
	"slices"

	"carillon/internal/floatbytes"
	"carillon/job"
)

// Batch is the input of one forward and backward pass: tensors of Rows x Len, row by row.
// Its memory is used again when it is filled again.
type Batch struct {
	Rows, Len int
	Real      int     // rows with an example; they come first. 0: nothing to compute
	Tokens    []int32 // [Rows*Len], 0 on padding
	// Labels, [Rows*Len], are for job.NextTokens, job.MaskedTokens and job.TokenClasses. They are not shifted, as in
	// Hugging Face. Ignore marks tokens without loss: prompts, padding and empty rows.
	// For other tasks they are all Ignore.
	Labels []int32
	// Mask, [Rows*Len], is 0 on padding, else the number of the token's segment in
	// its row, from 1.
	Mask []int32
	// TargetLen is the width of Targets: 1 for job.OneClass and job.Number, the plan's
	// for job.TargetTokens, the number of classes for job.ClassSet, else 0.
	TargetLen int
	// Targets, [Rows*TargetLen], are classes, the bits of a float32, or token ids; for
	// job.ClassSet 1 for each class that the text has, else 0. Ignore on padding and empty rows.
	Targets []int32
	// DecoderTokens, [Rows*TargetLen], are the decoder's inputs for job.TargetTokens: the
	// targets shifted right, with DecoderStart first and 0 for Ignore, as in Hugging
	// Face's T5. Empty for other tasks.
	DecoderTokens []int32

	task  job.Task
	picks []pick // the examples of the real rows
}

// Batch fills b with the rows of a lane in [0, Lanes) at a step, counted from 0. A step has the
// examples of the Lanes*MicroBatch positions from step*Lanes*MicroBatch on. They are sorted by
// length, equal ones by position: lane 0 gets the longest, and empty rows come last.
//
// The lanes of a step share one sort, and need no new memory after the first steps. Calls with
// different b may run at the same time. The plan must have passed Check.
func (s *Set) Batch(b *Batch, p Plan, step uint64, lane int) {
	b.picks = s.lanePicks(b.picks, p, step, lane)
	s.rows(b, p)
	for i, x := range b.picks {
		switch {
		case b.task.Output() == job.MaskedTokens:
			s.maskRow(b, i, p, MaskKey(p.Seed, x.position))
		case p.TokenDropout > 0:
			s.dropTokens(b, i, p, x.position)
		}
	}
}

// EvalLen returns how many validation examples the plan evaluates.
func (s *Set) EvalLen(p Plan) int {
	if p.EvalExamples > 0 {
		return min(p.EvalExamples, s.ValidationLen())
	}
	return s.ValidationLen()
}

// EvalBatches returns the number of evaluation batches: batch j, in
// [0, EvalBatches), belongs to lane j mod V.
func (s *Set) EvalBatches(p Plan) int {
	return (s.EvalLen(p) + p.MicroBatch - 1) / p.MicroBatch
}

// EvalBatch fills b with evaluation batch j. The evaluated examples are sorted as those of a step
// are. Neither they nor their masked tokens depend on the seed. The last batch may have empty rows.
func (s *Set) EvalBatch(b *Batch, p Plan, j int) {
	b.picks = s.evalPicks(b.picks, p, j)
	s.rows(b, p)
	if b.task.Output() != job.MaskedTokens {
		return
	}
	for i, x := range b.picks {
		s.maskRow(b, i, p, ValidationMaskKey(b.Tokens[i*b.Len:][:x.tokens]))
	}
}

// rows fills the first rows of b with its picks.
func (s *Set) rows(b *Batch, p Plan) {
	b.reset(p.MicroBatch, p.length(b.picks), len(b.picks))
	b.resetTargets(s.header.info, p)
	for i, x := range b.picks {
		s.fill(b, i, s.entry(x.example))
	}
}

// length returns the length of a batch of examples.
func (p Plan) length(picks []pick) int {
	longest := 0
	for _, x := range picks {
		longest = max(longest, x.tokens)
	}
	return bucket(p.Buckets, longest)
}

// bucket returns the smallest bucket that holds n tokens.
func bucket(buckets []int, n int) int {
	i, _ := slices.BinarySearch(buckets, n)
	return buckets[i]
}

// reset makes b a batch of padding.
func (b *Batch) reset(rows, length, real int) {
	b.Rows, b.Len, b.Real = rows, length, real
	b.Tokens = filled(b.Tokens, rows*length, 0)
	b.Labels = filled(b.Labels, rows*length, Ignore)
	b.Mask = filled(b.Mask, rows*length, 0)
}

func (b *Batch) resetTargets(info Info, p Plan) {
	decoder := 0
	b.task = info.Task
	switch b.task.Output() {
	case job.NextTokens, job.MaskedTokens, job.TokenClasses:
		b.TargetLen = 0
	case job.ClassSet:
		b.TargetLen = info.Classes
	case job.TargetTokens:
		b.TargetLen, decoder = p.TargetLen, b.Rows*p.TargetLen
	case job.OneClass, job.Number:
		b.TargetLen = 1
	}
	b.Targets = filled(b.Targets, b.Rows*b.TargetLen, Ignore)
	b.DecoderTokens = filled(b.DecoderTokens, decoder, 0)
}

// filled returns a slice of n values v. It uses dst's memory if that is large enough.
func filled(dst []int32, n int, v int32) []int32 {
	dst = slices.Grow(dst[:0], n)[:n]
	for i := range dst {
		dst[i] = v
	}
	return dst
}

// fill copies an example into a row of padding.
func (s *Set) fill(b *Batch, row int, e entry) {
	at := row * b.Len
	tokens, words := b.Tokens[at:at+e.tokens], s.data[e.at:]
	floatbytes.Get(tokens, words)
	writeSegments(b.Mask[at:at+e.tokens], words[4*(e.tokens+e.labels):], e.starts)
	target := b.Targets[row*b.TargetLen : (row+1)*b.TargetLen]
	switch {
	case b.task.Output() == job.ClassSet:
		clear(target)
		for i := range e.labels {
			target[binary.LittleEndian.Uint32(words[4*(e.tokens+i):])] = 1
		}
	case b.TargetLen > 0:
		floatbytes.Get(target[:e.labels], words[4*e.tokens:])
	case e.labels == 0:
		copy(b.Labels[at:], tokens)
	default:
		floatbytes.Get(b.Labels[at:at+e.labels], words[4*e.tokens:])
	}
	if len(b.DecoderTokens) > 0 {
		s.ShiftRight(b.DecoderTokens[row*b.TargetLen:(row+1)*b.TargetLen], target)
	}
}

// writeSegments writes the number of each token's segment into mask. starts holds n uint32:
// where the second and later segments start.
func writeSegments(mask []int32, starts []byte, n int) {
	segment, next := int32(1), 0
	for i := range mask {
		if next < n && uint32(i) == binary.LittleEndian.Uint32(starts[4*next:]) {
			segment++
			next++
		}
		mask[i] = segment
	}
}

// ShiftRight writes the decoder's input for target into dst, which must be all zeros. Both
// have the same length, at least 1.
func (s *Set) ShiftRight(dst, target []int32) {
	dst[0] = s.header.info.DecoderStart
	for i, id := range target[:len(target)-1] {
		if id != Ignore {
			dst[i+1] = id
		}
	}
}

// dropTokens replaces a random share of a row's tokens by Blank. The example's position decides
// which. The first token of each segment stays, because it may mark the start of a text.
func (s *Set) dropTokens(b *Batch, row int, p Plan, position uint64) {
	key := job.NewRandomKey(p.Seed, job.ForTokenDropout, position)
	at := row * b.Len
	tokens, mask := b.Tokens[at:at+b.Len], b.Mask[at:at+b.Len]
	for i := 1; i < len(mask) && mask[i] != 0; i++ {
		if mask[i] == mask[i-1] && float64(key.Uniform(uint64(i))) < p.TokenDropout {
			tokens[i] = s.header.info.Blank
		}
	}
}

// Predicted returns the number of labels with loss. job.NextTokens: those that are not Ignore,
// except the first of each row, which has no token before it. job.MaskedTokens and job.TokenClasses: those
// that are not Ignore. job.TargetTokens: targets that are not Ignore. Others: one per real row.
func (b *Batch) Predicted() int64 {
	if b.task.Output() == job.ClassSet {
		return int64(b.Real)
	}
	var n int64
	for i, label := range b.Labels {
		if label != Ignore && (b.task.Output() != job.NextTokens || i%b.Len != 0) {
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
