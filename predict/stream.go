package predict

import (
	"context"
	"iter"

	"carillon/data/schema"
	"carillon/job/tasks"
	"carillon/run"
)

// A stream of inputs is processed in chunks of these sizes. The sizes are fixed so that predictions are reproducible:
// the inputs of a chunk are batched together, and the shape of a batch can change the last bits of its outputs.
const (
	headChunkSize   = 2048 // for models that generate no text; enough to fill batches with texts of similar length
	answerChunkSize = 64   // for models that generate text, which takes far longer per input
)

func chunkSize(task tasks.Task) int {
	if task.Generates() {
		return answerChunkSize
	}
	return headChunkSize
}

// Chunk holds consecutive inputs of a stream, with a prediction for each.
type Chunk struct {
	Inputs      []schema.Input
	Predictions []Prediction
	Table       Table // the inputs and the predictions, with the columns of the whole stream
}

// PredictStream predicts for any number of inputs, one chunk at a time. It passes each chunk to write, and
// reports its progress. The sampling seed is incremented after each chunk.
//
// If an input cannot be read, the predictions for the earlier inputs are still written. If all inputs are unusable,
// nothing is written.
func (m *Model) PredictStream(ctx context.Context, stream InputStream, o Options, write func(Chunk) error) error {
	if err := m.CheckOpen(); err != nil {
		return err
	}

	done := 0
	for inputs, err := range chunksOf(m, stream, o) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return err
		}

		m.Env().Progress("predicting", done, stream.count)
		predictions, err := predictUsable(ctx, forChunk(m, done, len(inputs), stream.count), inputs, o)
		if err != nil {
			return err
		}

		table := m.Table(inputs, predictions)
		table.columns = stream.columns
		if err := write(Chunk{Inputs: inputs, Predictions: predictions, Table: table}); err != nil {
			return err
		}
		done += len(inputs)
		o.Seed++
	}
	return nil
}

// chunksOf yields the inputs of a stream in chunks, and finally the stream's error, if any. The first chunk is held
// back, and may grow beyond the usual size, until it contains a usable input. A stream without any usable input thus
// yields only an error.
func chunksOf(m *Model, stream InputStream, o Options) iter.Seq2[[]schema.Input, error] {
	return func(yield func([]schema.Input, error) bool) {
		var chunk []schema.Input
		var readErr error
		anyUsable := false

		for in, err := range stream.inputs {
			if err != nil {
				readErr = err
				break
			}

			chunk = append(chunk, in)
			anyUsable = anyUsable || CanTake(m, in, o)

			if anyUsable && len(chunk) >= chunkSize(m.Task) {
				if !yield(chunk, nil) {
					return
				}
				chunk = nil
			}
		}

		// The inputs before an unreadable one are still predicted, so the last chunk precedes any error.
		if anyUsable && len(chunk) > 0 {
			if !yield(chunk, nil) {
				return
			}
		}

		switch {
		case readErr != nil:
			yield(nil, readErr)
		case !anyUsable && len(chunk) > 0:
			yield(nil, noUsableInput(m, chunk[0], o))
		}
	}
}

// forChunk returns a copy of the model that reports progress within a chunk as progress within the whole stream.
// The chunk has chunkLen inputs and starts at index offset, in a stream of streamLen inputs.
func forChunk(m *Model, offset, chunkLen, streamLen int) *Model {
	inChunk := *m
	inChunk.onEvent = func(event run.Event) {
		if p, isProgress := event.(run.Progress); isProgress {
			event = run.Progress{What: p.What, Done: offset + chunkLen*p.Done/max(1, p.Total), Total: streamLen}
		}
		m.Env().Emit(event)
	}
	return &inChunk
}
