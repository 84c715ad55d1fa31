package eval

import (
	"context"
	"fmt"
	"math"
	"math/bits"
	"runtime"
	"slices"

	"golang.org/x/sync/errgroup"

	"carillon/data"
	"carillon/data/schema"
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
func (l lossMeter) evaluate(ctx context.Context, r *Result, options Options) error {
	tokens, err := predict.Tokenize(ctx, l.model, r.examples())
	if err != nil {
		return job.BadInput(err)
	}
	if options.MaxTokens > 0 {
		r.Sampled = data.KeepSample(tokens, options.MaxTokens, fmt.Sprintf("beyond a sample of %d tokens", options.MaxTokens))
	}

	if len(options.Shots) > 0 {
		if r.Shots, err = l.addShots(ctx, tokens, options.Shots); err != nil {
			return job.BadInput(err)
		}
	}

	session, err := l.model.Network.Session()
	if err != nil {
		return err
	}

	return l.measureAll(ctx, session, r.measured(), tokens)
}

// addShots inserts as many few-shot examples before each row of records as the model's context has room for, and
// returns their number. It changes the rows in place. The tokens of the shots have no loss.
func (l lossMeter) addShots(ctx context.Context, records []data.Tokens, shots []schema.Example) (n int, err error) {
	shotTokens, err := predict.Tokenize(ctx, l.model, shots)
	if err != nil {
		return 0, err
	}

	room := l.model.Network.Context() - longest(records, func(x shard.Example) []int32 { return x.Tokens })
	prefix := []int32{}
	for _, shot := range shotTokens {
		fits := len(shot.Rows) == 1 && len(prefix)+len(shot.Rows[0].Tokens) <= room
		if !fits {
			break
		}

		prefix = append(prefix, shot.Rows[0].Tokens...)
		n++
	}

	// Mask the shots, and also the row's first token, which would have no loss without the shots either.
	ignored := slices.Repeat([]int32{shard.Ignore}, len(prefix)+1)
	for _, record := range records {
		for i, row := range record.Rows {
			if row.Labels == nil {
				return 0, nil // Plain texts have no prompts, so they get no shots.
			}
			record.Rows[i].Tokens = slices.Concat(prefix, row.Tokens)
			record.Rows[i].Labels = slices.Concat(ignored, row.Labels[1:])
		}
	}
	return n, nil
}

// longest returns the maximum of len(part(row)) over all rows.
func longest(all []data.Tokens, part func(shard.Example) []int32) (n int) {
	for _, t := range all {
		for _, row := range t.Rows {
			n = max(n, len(part(row)))
		}
	}
	return n
}

// targetLength returns the length to which the decoder's rows of an encoder-decoder model are padded.
func (l lossMeter) targetLength(tokens []data.Tokens) int {
	labels := longest(tokens, func(x shard.Example) []int32 { return x.Labels })
	return min(job.PaddedLength(labels), l.model.Network.Context())
}

// measureAll computes the loss of each outcome from its tokens, several outcomes at a time.
func (l lossMeter) measureAll(ctx context.Context, session *model.Session, outcomes []*Outcome, tokens []data.Tokens) error {
	targetLen := l.targetLength(tokens)

	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(min(runtime.GOMAXPROCS(0), maxRowsAtOnce))

	for i, o := range outcomes {
		l.model.Env().Progress("evaluating", i, len(outcomes))
		o.LeftOut = tokens[i].LeftOut
		o.Prediction.TextTruncated = tokens[i].Cut
		g.Go(func() error { return l.measure(ctx, session, o, tokens[i].Rows, targetLen) })
	}
	return g.Wait()
}

// maxRowsAtOnce is the number of rows that are evaluated concurrently. It bounds the memory for activations.
const maxRowsAtOnce = 4

// measure adds the losses of an example's rows to its outcome. targetLen is the padded length from targetLength.
func (l lossMeter) measure(ctx context.Context, session *model.Session, o *Outcome, rows []shard.Example, targetLen int) error {
	for _, row := range rows {
		if err := ctx.Err(); err != nil {
			return err
		}

		in, predicted := l.batchOf(row, targetLen)
		loss, _, err := session.Evaluate(in, nil)
		if err != nil {
			return fmt.Errorf("%s: %w", o.Example.From, err)
		}
		if !isFinite(float64(loss)) {
			return fmt.Errorf("%s: the loss is %v", o.Example.From, loss)
		}

		predicted = slices.DeleteFunc(predicted, func(id int32) bool { return id == shard.Ignore })
		o.Loss += float64(loss)
		o.Tokens += len(predicted)
		o.Bytes += len(l.model.Network.Tokenizer().DecodeText(predicted))
	}
	return nil
}

func isFinite(x float64) bool { return !math.IsNaN(x) && !math.IsInf(x, 0) }

// batchOf returns the batch of one row, and a copy of the labels that the model predicts. The row is padded to a
// power of two, because each length needs its own compiled program.
func (l lossMeter) batchOf(row shard.Example, targetLen int) (in shard.Batch, predicted []int32) {
	const minLength = 16
	powerOfTwo := 1 << bits.Len(uint(max(minLength, len(row.Tokens))-1))
	length := min(powerOfTwo, l.model.Network.Context())
	in = predict.Pad(l.model, row, length, targetLen)

	if l.model.Task.Output() == tasks.NextTokens {
		// No position predicts the first token.
		return in, slices.Clone(in.Labels[1:])
	}
	return in, slices.Concat(in.Labels, in.Targets)
}
