package model

import (
	"fmt"
	"slices"

	"carillon/nn"
	"carillon/shard"
)

// checkShape rejects batch shapes that the model cannot process.
func (s *Session) checkShape(key programKey) error {
	if s.task.paddingFree {
		key.len = min(key.len, s.Context()) // checkExampleLengths applies instead.
	}
	if err := s.model.checkShape(key.rows, key.len); err != nil {
		return err
	}

	if n := s.Context(); key.len > n {
		context := s.model.config.Context
		return fmt.Errorf("rows of %d tokens and %d virtual tokens exceed the model's context of %d", key.len, context-n, context)
	}

	if !s.task.isEncoderDecoder {
		return nil
	}
	if err := s.model.checkShape(key.rows, key.target); err != nil {
		return fmt.Errorf("decoder: %w", err)
	}
	return nil
}

// Context returns the maximum length of a row in tokens: the model's context length minus the method's virtual tokens.
func (s *Session) Context() int { return s.model.config.Context - s.task.virtualTokens(s.method) }

// virtualTokens returns how many positions of the context the method occupies. It returns 0 for an
// encoder-decoder model.
func (t task) virtualTokens(method nn.Method) int {
	if m, ok := method.(nn.VirtualTokens); ok && !t.isEncoderDecoder {
		return m.NumVirtualTokens()
	}
	return 0
}

func (m *Model) checkShape(rows, length int) error {
	if rows < 1 || length < 1 {
		return fmt.Errorf("a batch of %d x %d tokens is empty", rows, length)
	}
	if length > m.config.Context {
		return fmt.Errorf("rows of %d tokens exceed the model's context of %d", length, m.config.Context)
	}
	return nil
}

// checkInput rejects batches that would crash the backend, or whose ids it would silently clamp.
func (s *Session) checkInput(in shard.Batch) error {
	if err := s.checkShape(s.task.key(programKey{kind: gradients}, in)); err != nil {
		return err
	}

	n := in.Rows * in.Len
	vocab := s.model.config.Vocab
	labelsFit := in.Labels == nil || len(in.Labels) == n
	if len(in.Tokens) != n || len(in.Mask) != n || !labelsFit {
		return fmt.Errorf("a batch of %d x %d has %d tokens, %d mask entries and %d labels",
			in.Rows, in.Len, len(in.Tokens), len(in.Mask), len(in.Labels))
	}

	if err := checkIDs(in.Tokens, in.Len, vocab); err != nil {
		return err
	}
	if err := s.task.checkPadding(in); err != nil {
		return err
	}
	if err := s.checkExampleLengths(in); err != nil {
		return err
	}

	return s.task.head().check(s.task, in, vocab)
}

// checkExampleLengths checks that each example of a packed row fits into the context, if the row does not.
func (s *Session) checkExampleLengths(in shard.Batch) error {
	if !s.task.paddingFree || in.Len <= s.Context() {
		return nil
	}

	length := 0
	for i, segment := range in.Mask {
		if i%in.Len == 0 || segment != in.Mask[i-1] {
			length = 0
		}

		length++
		if segment != 0 && length > s.Context() {
			return fmt.Errorf("example %d of row %d exceeds the model's context of %d tokens", segment, i/in.Len, s.Context())
		}
	}
	return nil
}

// checkIDs rejects tokens outside the vocabulary; length is the row length.
func checkIDs(tokens []int32, length, vocab int) error {
	for i, token := range tokens {
		if token < 0 || int(token) >= vocab {
			return fmt.Errorf("token %d in row %d is not in the vocabulary of %d", token, i/length, vocab)
		}
	}
	return nil
}

func checkLabels(labels []int32, length, vocab int) error {
	if i := indexOutside(labels, vocab); i >= 0 {
		return fmt.Errorf("label %d in row %d is neither %d nor in the vocabulary of %d", labels[i], i/length, nn.IgnoreIndex, vocab)
	}
	return nil
}

// indexOutside returns the index of the first label that is neither nn.IgnoreIndex nor in [0, n), or -1.
func indexOutside(labels []int32, n int) int {
	return slices.IndexFunc(labels, func(label int32) bool {
		return label != nn.IgnoreIndex && (label < 0 || int(label) >= n)
	})
}

// checkSegments checks the mask of packed rows. The mask numbers the examples (segments) of a row, as in 1 1 2 2 2 0,
// where 0 is padding. These numbers must not decrease.
func (t task) checkSegments(in shard.Batch) error {
	if !t.packed {
		return nil
	}

	for r := range in.Rows {
		last := int32(0)
		for _, segment := range in.Mask[r*in.Len:][:in.Len] {
			isPadding := segment == 0
			if !isPadding && segment < last {
				return fmt.Errorf("segment %d comes after segment %d in row %d", segment, last, r)
			}
			last = max(last, segment)
		}
	}
	return nil
}

// batch returns a program's "batch" input, which concatenates tokens, labels, mask and positions. A
// classifier's target is stored as the first label of its row.
func (t task) batch(in shard.Batch) []int32 {
	n := in.Rows * in.Len
	all := make([]int32, 4*n)
	copy(all, in.Tokens)

	labels := all[n : 2*n]
	mask := all[2*n : 3*n]
	positions := all[3*n:]

	t.fillLabels(labels, in)
	for from := 0; from < n; from += in.Len {
		to := from + in.Len
		segments := in.Mask[from:to]
		t.ignoreSegmentStarts(labels[from:to], segments)
		t.fillMask(mask[from:to], segments)
		t.fillPositions(positions[from:to], segments)
	}
	return all
}

// targetsOrNone returns the batch's targets. If the batch has none, it returns n copies of nn.IgnoreIndex.
func targetsOrNone(in shard.Batch, n int) []int32 {
	if in.Targets == nil {
		return slices.Repeat([]int32{nn.IgnoreIndex}, n)
	}
	return in.Targets
}

// fillLabels fills in the label of each token, or the target of each row.
func (t task) fillLabels(labels []int32, in shard.Batch) {
	if !t.name.PerText() && len(in.Labels) > 0 {
		copy(labels, in.Labels)
		return
	}

	for i := range labels {
		labels[i] = nn.IgnoreIndex
	}

	if rowTarget := t.head().rowTarget; rowTarget != nil {
		for r, target := range in.Targets {
			labels[r*in.Len] = rowTarget(t, target)
		}
	}
}

// ignoreSegmentStarts removes the label of each token that starts a new segment of a packed row, because no token
// predicts it.
func (t task) ignoreSegmentStarts(labels, segments []int32) {
	for i := range segments {
		if t.startsSegment(segments, i) {
			labels[i] = nn.IgnoreIndex
		}
	}
}

// startsSegment reports whether the row is packed, and token i is in another segment than the token before it.
func (t task) startsSegment(segments []int32, i int) bool {
	return t.packed && i > 0 && segments[i] != segments[i-1]
}

// fillMask fills in the mask of a row: the segment numbers if the model reads them, and otherwise 1 for each token
// that is not padding.
func (t task) fillMask(mask, segments []int32) {
	if t.packed || t.segmentIDs {
		copy(mask, segments)
		return
	}

	for i, segment := range segments {
		if segment != 0 {
			mask[i] = 1
		}
	}
}

// fillPositions fills in the position ids of a row. As in transformers, a token's position is the number of unmasked
// tokens before it, and padding repeats the previous position. In a packed row, the positions restart with each segment.
func (t task) fillPositions(positions, segments []int32) {
	seen := int32(0)
	for i, segment := range segments {
		if t.startsSegment(segments, i) {
			seen = 0
		}
		if segment != 0 {
			seen++
		}
		positions[i] = max(seen-1, 0)
	}
}
