package feature

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"carillon/job"
	"carillon/shard"
)

// lossTokens are the tokens with loss of the training examples. Each has a vector: the hidden state from which the
// output layer predicts it.
type lossTokens struct {
	labels            []int32
	train, validation []int // indexes of labels
}

// lossTokens lists the tokens. Every tenth example, and at least one, is used for validation.
func (t *training) lossTokens() (all lossTokens) {
	for i := range t.Data.Len() {
		part := &all.train
		if i%10 == min(9, t.Data.Len()-1) {
			part = &all.validation
		}
		_, labels := t.tokensWithLoss(t.Data.Example(i))
		for _, label := range labels {
			*part, all.labels = append(*part, len(all.labels)), append(all.labels, label)
		}
	}
	return all
}

// tokensWithLoss returns an example's tokens with loss and, for each, the position whose
// state predicts it: the one before it, or in a decoder's row and for token_cls its own.
func (t *training) tokensWithLoss(x shard.Example) (at []int, labels []int32) {
	all, shift := x.Labels, 1
	if all == nil {
		all = x.Tokens
	}
	if t.Spec.TaskType.Output() == job.TargetTokens || t.Spec.TaskType.Output() == job.TokenClasses {
		shift = 0
	}
	for i := shift; i < len(all); i++ {
		if all[i] >= 0 {
			at, labels = append(at, i-shift), append(labels, all[i])
		}
	}
	return at, labels
}

// states computes the vectors of the examples [from, to). hidden returns the states of all tokens of a batch.
func (t *training) states(ctx context.Context, hidden func(shard.Batch) ([]float32, error), from, to int) ([]float32, error) {
	examples, width, done := t.examples(from, to), t.Base.Width, from
	byExample, target := make([][]float32, len(examples)), job.PaddedLength(t.Data.MaxTarget())
	for batch, in := range shard.Batches(examples, t.Base.Context, max(1, shard.BatchTokens/target)) {
		t.Progress("encoding", done, t.Data.Len())
		if t.Spec.TaskType.Output() == job.TargetTokens {
			var picked []shard.Example
			for _, i := range batch {
				picked = append(picked, examples[i])
			}
			in = t.Data.Info().Pad(picked, in.Rows, in.Len, target)
		}
		states, err := hidden(in)
		if err = cmp.Or(ctx.Err(), err); err != nil {
			return nil, err
		}
		for r, i := range batch {
			at, _ := t.tokensWithLoss(examples[i])
			for _, position := range at {
				byExample[i] = append(byExample[i], states[r*len(states)/in.Rows+position*width:][:width]...)
			}
		}
		done += len(batch)
	}
	return slices.Concat(byExample...), nil
}

// While an output layer is trained, there are layerCopies of it in memory: weights, two moments, gradient and best
// weights, and on the device weights and gradient. A batch's logits have logitCopies.
const layerCopies, logitCopies = 7, 3

// checkMemory returns an error if the memory cannot hold the output layer and the states of n tokens: each step reads
// some from all over the file.
func (t *training) checkMemory(n int) error {
	vocab, width := int64(t.Base.Vocab), int64(t.Base.Width)
	layer, states := 4*vocab*(width*layerCopies+headBatch*logitCopies), 4*int64(n)*width
	if t.Memory == 0 || layer+states <= t.Memory {
		return nil
	}
	return fmt.Errorf("method: feature trains an output layer of %d x %d numbers (%.1f GB) on the states of %d tokens (%.1f GB), and this machine has %.1f GB: use fewer examples, or method lora",
		vocab, width, float64(layer)/1e9, n, float64(states)/1e9, float64(t.Memory)/1e9)
}
