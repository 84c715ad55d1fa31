package predict

import (
	"context"
	"fmt"
	"math"
	"slices"

	"gonum.org/v1/gonum/floats"

	"carillon/data"
	"carillon/data/schema"
	"carillon/internal/timeslice"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model/feature"
	"carillon/model/feature/words"
	"carillon/predict/infer"
	"carillon/run"
	"carillon/shard"
)

// head computes the raw outputs for each input: logits, a number or an embedding. For token classification, the
// logits of all pre-tokens are concatenated. The result cut[i] is true if input i was truncated.
type head interface {
	outputs(ctx context.Context, env run.Env, inputs []schema.Input, format job.InputFormat) (all [][]float64, cut []bool, err error)
}

// finiteOutputs returns the outputs of the model's head, and which inputs were truncated. It fails if an output
// is not finite.
func finiteOutputs(ctx context.Context, m *Model, inputs []schema.Input) ([][]float64, []bool, error) {
	outputs, cut, err := m.head.outputs(ctx, m.Env(), inputs, m.Input)
	if err != nil {
		return nil, nil, err
	}

	for i, row := range outputs {
		if notFinite(floats.Sum(row)) {
			return nil, nil, fmt.Errorf("%s: the outputs of %s are %v; expected finite numbers", inputs[i].From, m.Name, row)
		}
	}
	return outputs, cut, nil
}

func notFinite(x float64) bool { return math.IsNaN(x) || math.IsInf(x, 0) }

// headFor wraps h in a taggingHead for token classification, and returns h itself for all other tasks.
func headFor(task tasks.Task, h *tokenHead) head {
	if task.HasHead() && !task.PerText() {
		return taggingHead{tokenHead: h}
	}
	return h
}

// tokenHead implements head for a neural network: it tokenizes the inputs, and runs them in batches.
type tokenHead struct {
	task      tasks.Task // set only for an embedder
	tok       *tokenizer.Tokenizer
	context   int // the model's context length
	maxTokens int // the token count above which a text is refused; 0 means no limit

	// compute runs a batch, and returns a flat [rows, values] matrix. It calls yield to let other requests use the device.
	compute func(in shard.Batch, yield func() error) ([]float32, error)
	// finish post-processes the values of one text or word, for example by normalizing an embedding.
	finish func(row []float32) []float64
	// cache, if it is not nil, supplies the values instead of compute.
	cache *feature.Cache
}

func (h *tokenHead) outputs(ctx context.Context, env run.Env, inputs []schema.Input, format job.InputFormat) ([][]float64, []bool, error) {
	examples, cut, err := data.TokenizeInputs(h.task, h.tok, h.context, format, inputs)
	if err != nil {
		return nil, nil, err
	}

	for i, x := range examples {
		if h.maxTokens > 0 && len(x.Tokens) > h.maxTokens {
			return nil, nil, job.BadInput(fmt.Errorf("text %d is %w: it has %d tokens; the maximum input length is %d",
				i+1, infer.ErrTooLong, len(x.Tokens), h.maxTokens))
		}
	}

	all := make([][]float64, len(inputs))
	err = h.eachRow(ctx, env, examples, func(i int, values []float32, _ int) { all[i] = h.finish(values) })
	if err != nil {
		return nil, nil, err
	}
	return all, cut, nil
}

// eachRow runs the network on the rows, in batches. It calls use with each row's index, its computed values, and its
// length in tokens, including any padding.
func (h *tokenHead) eachRow(ctx context.Context, env run.Env, rows []shard.Example, use func(i int, values []float32, length int)) error {
	if h.cache != nil {
		encoded, err := h.cache.Encode(ctx, rows)
		if err != nil {
			return err
		}

		for i, values := range encoded.Texts {
			use(i, values, len(rows[i].Tokens))
		}
		return encoded.Close()
	}

	done := 0
	for batch, in := range shard.Batches(rows, h.context, len(rows)) {
		env.Progress("predicting", done, len(rows))
		flat, err := h.compute(in, func() error { return timeslice.Yield(ctx) })
		if err != nil {
			return err
		}

		width := len(flat) / in.Rows
		for r, i := range batch {
			use(i, flat[r*width:][:width], in.Len)
		}
		done += len(batch)
	}
	return nil
}

func toFloat64(x []float32) []float64 {
	y := make([]float64, len(x))
	for i, v := range x {
		y[i] = float64(v)
	}
	return y
}

// taggingHead is a head for token classification, which takes the outputs at the first token of each pre-token. It
// splits a long text into several rows instead of truncating it.
type taggingHead struct{ *tokenHead }

func (h taggingHead) outputs(ctx context.Context, env run.Env, inputs []schema.Input, format job.InputFormat) ([][]float64, []bool, error) {
	byInput, err := data.TokenizeWords(h.tok, format.Limit(h.context), inputs)
	if err != nil {
		return nil, nil, err
	}

	rows := slices.Concat(byInput...)
	byRow := make([][]float64, len(rows))
	err = h.eachRow(ctx, env, rows, func(i int, values []float32, length int) {
		width := len(values) / length
		for _, at := range data.WordStarts(rows[i]) {
			byRow[i] = append(byRow[i], h.finish(values[at*width:][:width])...)
		}
	})
	if err != nil {
		return nil, nil, err
	}

	all := make([][]float64, len(inputs))
	for i, inputRows := range byInput {
		all[i] = slices.Concat(byRow[:len(inputRows)]...)
		byRow = byRow[len(inputRows):]
	}
	return all, make([]bool, len(inputs)), nil
}

// wordsHead is a bag-of-words classifier.
type wordsHead struct{ *words.Classifier }

func (h wordsHead) outputs(_ context.Context, _ run.Env, inputs []schema.Input, _ job.InputFormat) ([][]float64, []bool, error) {
	return h.Scores(inputs), make([]bool, len(inputs)), nil
}
