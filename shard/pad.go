package shard

import (
	"iter"
	"slices"

	"carillon/job"
	"carillon/job/tasks"
)

// Batches yields batches without labels for inference, the longest examples first, and the indexes of their examples.
// All batches have about the same number of tokens, and at most maxRows rows; the last rows of a batch may
// be empty. maxLen is the model's maximum sequence length.
func Batches(examples []Example, maxLen, maxRows int) iter.Seq2[[]int, Batch] {
	return func(yield func([]int, Batch) bool) {
		order := make([]int, len(examples))
		for i := range order {
			order[i] = i
		}
		slices.SortStableFunc(order, func(a, b int) int {
			return len(examples[b].Tokens) - len(examples[a].Tokens)
		})

		for len(order) > 0 {
			length := min(job.PaddedLength(len(examples[order[0]].Tokens)), maxLen)
			rows := min(max(1, batchTokens/length), maxRows)
			batch := order[:min(rows, len(order))]
			order = order[len(batch):]

			picked := make([]Example, len(batch))
			for row, i := range batch {
				picked[row] = examples[i]
			}
			if !yield(batch, PadInputs(picked, rows, length)) {
				return
			}
		}
	}
}

// batchTokens is the approximate number of tokens in each batch that Batches yields.
const batchTokens = 2048

// PadInputs returns a batch without labels. The examples are in its first rows.
func PadInputs(examples []Example, rows, length int) Batch {
	var b Batch
	b.reset(rows, length, len(examples))
	b.Labels = nil
	for row, x := range examples {
		b.setTokens(row, x)
	}
	return b
}

// Pad returns a batch with the examples and their labels in its first rows, exactly as in training. targetLen is
// the length of a decoder's rows.
func (in Info) Pad(examples []Example, rows, length, targetLen int) Batch {
	var b Batch
	b.reset(rows, length, len(examples))
	b.resetTargets(in, targetLen)

	for row, x := range examples {
		b.setTokens(row, x)
		b.setLabels(row, x, in.DecoderStart)
	}
	return b
}

// reset resizes b, and fills it with padding.
func (b *Batch) reset(rows, length, real int) {
	b.Rows = rows
	b.Len = length
	b.Real = real

	b.Tokens = filled(b.Tokens, rows*length, 0)
	b.Labels = filled(b.Labels, rows*length, Ignore)
	b.Mask = filled(b.Mask, rows*length, 0)
}

// resetTargets resizes b's targets for a task, and sets them all to Ignore.
func (b *Batch) resetTargets(info Info, targetLen int) {
	b.Task = info.Task

	decoderSize := 0
	switch b.Task.Output() {
	case tasks.NextTokens, tasks.MaskedTokens, tasks.TokenClasses, tasks.Vector:
		b.TargetLen = 0
	case tasks.OneClass, tasks.Number:
		b.TargetLen = 1
	case tasks.ClassSet:
		b.TargetLen = info.Classes
	case tasks.TargetTokens:
		b.TargetLen = targetLen
		decoderSize = b.Rows * targetLen
	}

	b.Targets = filled(b.Targets, b.Rows*b.TargetLen, Ignore)
	b.DecoderTokens = filled(b.DecoderTokens, decoderSize, 0)
}

// filled returns a slice of n values v. It uses dst's memory if that is large enough.
func filled(dst []int32, n int, v int32) []int32 {
	dst = slices.Grow(dst[:0], n)[:n]
	for i := range dst {
		dst[i] = v
	}
	return dst
}

// setTokens copies an example's tokens into a row, which must contain only padding. It sets the mask to 1 for the
// tokens of the example's first text, to 2 for those of the second text, and so on.
func (b *Batch) setTokens(row int, x Example) {
	at := row * b.Len
	copy(b.Tokens[at:at+b.Len], x.Tokens)

	segment := 0
	for i := range x.Tokens {
		for segment < len(x.Starts) && int(x.Starts[segment]) <= i {
			segment++
		}
		b.Mask[at+i] = int32(segment + 1)
	}
}

// setLabels copies an example's labels into a row of b.Labels or b.Targets. The row must contain only padding.
func (b *Batch) setLabels(row int, x Example, decoderStart int32) {
	labels := b.Labels[row*b.Len:][:b.Len]
	targets := b.Targets[row*b.TargetLen:][:b.TargetLen]

	switch b.Task.Output() {
	case tasks.NextTokens, tasks.MaskedTokens, tasks.TokenClasses:
		if x.Labels == nil { // A plain text has its tokens as labels.
			x.Labels = x.Tokens
		}
		copy(labels, x.Labels)
	case tasks.OneClass, tasks.Number:
		copy(targets, x.Labels)
	case tasks.ClassSet:
		clear(targets)
		for _, class := range x.Labels {
			targets[class] = 1
		}
	case tasks.TargetTokens:
		copy(targets, x.Labels)
		shiftRight(b.DecoderTokens[row*b.TargetLen:][:b.TargetLen], targets, decoderStart)
	case tasks.Vector:
		// An embedding has no labels.
	}
}

// shiftRight writes the decoder's input to dst: the start token, followed by the target without its last token.
// Ignore is not a valid input and must become 0. It is simply skipped, so dst must be all zeros at the start. Both
// slices must have the same length, at least 1.
func shiftRight(dst, target []int32, start int32) {
	dst[0] = start
	for i, id := range target[:len(target)-1] {
		if id != Ignore {
			dst[i+1] = id
		}
	}
}
