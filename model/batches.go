package model

import (
	"iter"
	"slices"

	"carillon/job"
	"carillon/shard"
)

// Batches yields batches of examples, the longest first, and the indexes of a batch's examples. All
// batches have about the same number of tokens, and at most maxRows rows; the last rows of a batch may
// be empty. longest is the model's longest row.
func Batches(examples []shard.Example, longest, maxRows int) iter.Seq2[[]int, Input] {
	return func(yield func([]int, Input) bool) {
		order := make([]int, len(examples))
		for i := range order {
			order[i] = i
		}
		slices.SortStableFunc(order, func(a, b int) int { return len(examples[b].Tokens) - len(examples[a].Tokens) })
		for len(order) > 0 {
			length := min(job.PaddedLength(len(examples[order[0]].Tokens)), longest)
			rows := min(max(1, BatchTokens/length), maxRows)
			batch := order[:min(rows, len(order))]
			order = order[len(batch):]
			if !yield(batch, PadRows(examples, batch, rows, length)) {
				return
			}
		}
	}
}

// BatchTokens is about the number of tokens in a batch.
const BatchTokens = 2048

// PadRows returns the tokens and the mask of some examples, by their indexes. The rows after them are empty.
func PadRows(examples []shard.Example, batch []int, rows, length int) Input {
	in := Input{Rows: rows, Len: length, Tokens: make([]int32, rows*length), Mask: make([]int32, rows*length)}
	for r, i := range batch {
		x := examples[i]
		copy(in.Tokens[r*length:], x.Tokens)
		for t := range x.Tokens {
			segment := int32(1)
			for _, start := range x.Starts {
				if t >= int(start) {
					segment++
				}
			}
			in.Mask[r*length+t] = segment
		}
	}
	return in
}

// SetLabels adds the labels of a language model's examples to the batch that PadRows has made of them.
func (in *Input) SetLabels(examples []shard.Example, batch []int) {
	in.Labels = slices.Repeat([]int32{shard.Ignore}, in.Rows*in.Len)
	for r, i := range batch {
		labels := examples[i].Labels
		if labels == nil { // a plain text
			labels = examples[i].Tokens
		}
		copy(in.Labels[r*in.Len:], labels)
	}
}

// SetTargets is SetLabels for a model with a decoder, whose rows have a length and begin with the token start.
func (in *Input) SetTargets(examples []shard.Example, batch []int, length int, start int32) {
	in.TargetLen, in.Targets, in.DecoderTokens = length, slices.Repeat([]int32{shard.Ignore}, in.Rows*length), make([]int32, in.Rows*length)
	for r, i := range batch {
		copy(in.Targets[r*length:], examples[i].Labels)
		copy(in.DecoderTokens[r*length:][:length], append([]int32{start}, examples[i].Labels...))
	}
}
