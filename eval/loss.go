package eval

import (
	"context"
	"fmt"
	"math/bits"
	"runtime"
	"slices"

	"golang.org/x/sync/errgroup"

	"carillon/data"
	"carillon/internal/data/schema"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/predict"
	"carillon/shard"
)

// lossMeter measures a language model's loss on examples.
type lossMeter struct{ model *predict.Model }

// evaluate computes a language model's loss on each example. Each row runs alone, so an example's loss does not
// depend on the others.
func (l lossMeter) evaluate(ctx context.Context, r *Result, shots []schema.Example) error {
	tokens, err := predict.Tokenize(ctx, l.model, r.examples())
	if err == nil && len(shots) > 0 {
		r.Shots, err = l.addShots(ctx, tokens, shots)
	}
	if err != nil {
		return job.BadInput(err)
	}
	session, err := l.model.Network.Session()
	if err != nil {
		return err
	}
	return l.measureAll(ctx, session, r.measured(), tokens)
}

// addShots puts as many shots before each row as the model's context has room for, without a loss, and returns their
// number.
func (l lossMeter) addShots(ctx context.Context, all []data.Tokens, shots []schema.Example) (n int, err error) {
	tokens, err := predict.Tokenize(ctx, l.model, shots)
	room := l.model.Network.Context() - longest(all, func(x shard.Example) []int32 { return x.Tokens })
	front := []int32{}
	for ; n < len(tokens) && len(tokens[n].Rows) == 1 && len(front)+len(tokens[n].Rows[0].Tokens) <= room; n++ {
		front = append(front, tokens[n].Rows[0].Tokens...)
	}
	for _, t := range all {
		for i, row := range t.Rows {
			if row.Labels == nil {
				return 0, err // plain texts have no prompts
			}
			t.Rows[i].Tokens = slices.Concat(front, row.Tokens)
			t.Rows[i].Labels = slices.Concat(slices.Repeat([]int32{shard.Ignore}, len(front)+1), row.Labels[1:])
		}
	}
	return n, err
}

// longest returns the greatest length of a part of the rows.
func longest(all []data.Tokens, part func(shard.Example) []int32) (n int) {
	for _, t := range all {
		for _, row := range t.Rows {
			n = max(n, len(part(row)))
		}
	}
	return n
}

// measureAll fills in the outcomes, on all cores.
func (l lossMeter) measureAll(ctx context.Context, session *model.Session, outcomes []*Outcome, tokens []data.Tokens) error {
	target := min(job.PaddedLength(longest(tokens, func(x shard.Example) []int32 { return x.Labels })), l.model.Network.Context())
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(min(runtime.GOMAXPROCS(0), maxRowsAtOnce))
	for i, o := range outcomes {
		l.model.Env().Progress("evaluating", i, len(outcomes))
		o.LeftOut = tokens[i].LeftOut
		o.Prediction.TextTruncated = tokens[i].Cut
		g.Go(func() error { return l.measure(ctx, session, o, tokens[i].Rows, target) })
	}
	return g.Wait()
}

// maxRowsAtOnce limits the memory of activations.
const maxRowsAtOnce = 4

// measure adds up the loss of an example's rows. target is the length of a decoder's rows.
func (l lossMeter) measure(ctx context.Context, session *model.Session, o *Outcome, rows []shard.Example, target int) error {
	for _, row := range rows {
		if err := ctx.Err(); err != nil {
			return err
		}
		in, predicted := l.batchOf(row, target)
		loss, _, err := session.Evaluate(in)
		if err == nil && loss-loss != 0 {
			err = fmt.Errorf("the loss is %v", loss)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", o.Example.From, err)
		}
		predicted = slices.DeleteFunc(predicted, func(id int32) bool { return id == shard.Ignore })
		o.Loss += float64(loss)
		o.Tokens += len(predicted)
		o.Bytes += len(l.model.Network.Tokenizer().DecodeText(predicted))
	}
	return nil
}

// batchOf returns the batch of one row, and a copy of the labels that the model predicts. Lengths are powers of two,
// because each is compiled.
func (l lossMeter) batchOf(row shard.Example, target int) (in shard.Batch, predicted []int32) {
	length := min(1<<bits.Len(uint(max(16, len(row.Tokens))-1)), l.model.Network.Context())
	in = predict.Pad(l.model, row, length, target)
	if l.model.Task.Output() == tasks.NextTokens { // nothing predicts the first token
		return in, slices.Clone(in.Labels[1:])
	}
	return in, slices.Concat(in.Labels, in.Targets)
}
