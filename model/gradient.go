package model

import (
	"errors"
	"fmt"
	"slices"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"

	"carillon/backend"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/shard"
)

// Gradient returns the loss of a batch, summed over its labeled tokens (for a classifier, over its rows). It
// fills grad, which must have Size elements, with the gradient of that loss and of any auxiliary losses.
// dropout is the random key for dropout. The zero key turns dropout off.
func (s *Session) Gradient(in shard.Batch, dropout rng.Key, grad []float32) (loss float32, err error) {
	if len(grad) != s.trainables.size {
		return 0, fmt.Errorf("the gradient vector has %d elements, expected %d", len(grad), s.trainables.size)
	}

	b, err := s.Start(in, dropout)
	if err != nil {
		return 0, err
	}

	clear(grad)
	for _, bucket := range slices.Backward(s.trainables.buckets) {
		loss, err = b.Next(addInto(grad[bucket.from:]))
		if err != nil {
			return loss, errors.Join(err, b.Close())
		}
	}
	return loss, b.Close()
}

// Loss returns the summed loss of a batch like Gradient, but without dropout, NEFTune's noise and auxiliary losses. For
// the task seq_cls it also returns the logits, [Rows, classes]. Without int16 it reuses the programs of Gradient, so a session
// that trains compiles at most a small one for the head.
//
// yield, if not nil, is called before each transformer block, so that other work can use the session meanwhile. That
// work must restore the session's parameters before yield returns. An error from yield ends the pass.
func (s *Session) Loss(in shard.Batch, yield func() error) (loss float32, logits []float32, err error) {
	if err := s.checkInput(in); err != nil {
		return 0, nil, err
	}
	if s.task.name == tasks.SeqCls {
		logits = make([]float32, in.Rows*s.task.outputs)
	}

	for _, a := range s.inLists(in) {
		ofPass, err := s.passLoss(a, logits, yield)
		if err != nil {
			return 0, nil, err
		}
		loss += ofPass
	}
	return loss, logits, nil
}

// passLoss is Loss for one pass. It fills in the logits of that pass's rows, unless they are nil.
func (s *Session) passLoss(a arranged, logits []float32, yield func() error) (loss float32, err error) {
	b, err := s.openPasses(s.gradientKey(true), s.trainables, []arranged{a}, rng.Key{}, 0)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, b.Close()) }()

	b.yield = yield
	if err := b.runForward(); err != nil {
		return 0, err
	}

	if logits != nil {
		outputs, err := b.last(b.dy)
		if err != nil {
			return 0, err
		}

		ofPass, err := backend.Download[float32](outputs[1])
		if err != nil {
			return 0, err
		}
		s.task.eachOutput(a, s.task.outputs, func(inBatch, inPass int) { logits[inBatch] = ofPass[inPass] })
	}
	return b.onlyLoss()
}

// onlyLoss runs the gradient program of the last unit, and keeps only the loss.
func (b *Backward) onlyLoss() (float32, error) {
	defer backend.Computing()()

	if err := b.backwardLast(b.dy, discard); err != nil {
		return 0, errors.Join(err, b.downloads.cancel())
	}

	err := b.downloads.flush() // This completes the download of b.loss.
	return b.loss, err
}

// Evaluate works like Loss, up to rounding, but uses programs that save no activations.
//
// It also returns the outputs of the head: [Rows, classes] for a classifier, [Rows, Len, classes] for token_cls,
// and [Rows, 1] for a regression. For these tasks Labels and Targets may be nil, which gives a loss of 0.
func (s *Session) Evaluate(in shard.Batch, yield func() error) (loss float32, outputs []float32, err error) {
	err = s.runBatch(programKey{kind: lossOnly}, in, func(r *pass) error {
		// The prompt and the padding often make up most of a row.
		const minChunk = 64
		r.key.Chunk = max(minChunk, r.key.Rows*r.key.Outputs()/4)

		r.yield = yield
		x, err := r.forward()
		if err != nil {
			return err
		}

		return r.eachChunk(func() error {
			buffers, err := r.last(x)
			if err != nil {
				return err
			}

			chunkLoss, err := scalar(buffers[0])
			if err != nil {
				return err
			}
			loss += chunkLoss

			if s.task.outputs > 0 {
				outputs, err = backend.Download[float32](buffers[1])
			}
			return err
		})
	})

	if s.task.name.Output() == tasks.TokenClasses && err == nil {
		outputs = withoutFirst(outputs, in.Rows, s.task.reading.Virtual*s.task.outputs)
	}
	return loss, outputs, err
}

// withoutFirst returns a matrix without its first n columns.
func withoutFirst(matrix []float32, rows, n int) (rest []float32) {
	for row := range slices.Chunk(matrix, len(matrix)/rows) {
		rest = append(rest, row[n:]...)
	}
	return rest
}

// dropoutInput encodes a program's dropout input: the two words of the random key, then 1 if dropout is on or 0 if not.
func dropoutInput(key rng.Key) []uint32 {
	if key == (rng.Key{}) {
		return []uint32{0, 0, 0}
	}
	return []uint32{key[0], key[1], 1}
}

func scalar(b compute.Buffer) (float32, error) {
	var x [1]float32
	err := b.ToFlatData(x[:])
	return x[0], err
}

// Logits returns the logits [Rows, Len, vocabulary] at all positions. For an encoder-decoder model, these are
// the decoder's positions. Labels and Targets may be nil.
func (s *Session) Logits(in shard.Batch) ([]float32, error) {
	if s.task.outputs > 0 {
		return nil, fmt.Errorf("the model's task is %v: it has no next token", s.task)
	}
	return s.firstOutput(programKey{kind: allLogits}, in, nil)
}

// EachLogits calls fn with the logits [vocabulary] after each token of a text, in order. fn must not retain
// the logits. The model must be decoder-only. yield, if not nil, is called between blocks and between groups of tokens,
// so that other work can use the session meanwhile.
func (s *Session) EachLogits(text []int32, yield func() error, fn func(position int, logits []float32)) error {
	if !s.task.name.Generates() || s.task.isEncoderDecoder {
		return errors.New("only a model without an encoder predicts the tokens of a prompt")
	}

	in := shard.PadInputs([]shard.Example{{Tokens: text}}, 1, max(len(text), s.doubledLength(len(text))))
	var states []float32
	err := s.runBatch(programKey{kind: lastStates}, in, func(r *pass) (err error) {
		r.yield = yield
		states, err = r.numbers()
		return err
	})
	if err != nil {
		return err
	}

	width := s.model.config.Width
	vocab := s.model.config.Vocab

	// Prompt tuning puts virtual tokens before the text. Skip their hidden states.
	states = states[len(states)-in.Len*width:]

	for at := 0; at < len(text); at += driftTokens {
		logits, err := s.runHead(headLogits, states[at*width:], nil, nil)
		if err != nil {
			return err
		}

		for i := range min(driftTokens, len(text)-at) {
			next := logits[i*vocab:][:vocab]
			if err := checkLogits(next, 0); err != nil {
				return err
			}
			fn(at+i, next)
		}
		if yield != nil {
			if err := yield(); err != nil {
				return err
			}
		}
	}
	return nil
}

// firstOutput runs the model on a batch, and returns the first output of the last unit.
func (s *Session) firstOutput(k programKey, in shard.Batch, yield func() error) (out []float32, err error) {
	err = s.runBatch(k, in, func(r *pass) error {
		r.yield = yield
		out, err = r.numbers()
		return err
	})
	return out, err
}

// runBatch checks a batch, opens a pass for it with its own rows, and calls fn with the pass. The key needs no shape.
func (s *Session) runBatch(k programKey, in shard.Batch, fn func(*pass) error) error {
	if err := s.checkInput(in); err != nil {
		return err
	}

	s.limitPrograms()
	s.mu.RLock()
	defer s.mu.RUnlock()

	r, err := s.startBatch(k, s.task.inRows(in), rng.Key{})
	if err != nil {
		return err
	}
	return errors.Join(fn(r), r.close())
}

// startBatch opens a pass in the shape of its input, and moves that to the device. Only a gradient uses dropout. The caller must hold
// s.mu for reading until the pass is closed.
func (s *Session) startBatch(key programKey, in arranged, dropout rng.Key) (*pass, error) {
	key.Shape = in.Shape
	r := s.newPass(key)
	r.input = in
	r.tokens = in.Input.Tokens

	if err := r.uploadBatch(dropout); err != nil {
		return nil, errors.Join(err, r.close())
	}
	return r, nil
}

// uploadBatch uploads the inputs of a batch. Their order must match that of the graph's parameters (runNodes).
func (r *pass) uploadBatch(dropout rng.Key) error {
	s := r.session
	if r.key.kind == gradients {
		words := dropoutInput(dropout)
		if err := r.upload(words, shapes.Make(dtypes.Uint32, len(words))); err != nil {
			return err
		}
	}

	// This only takes the place of the weight, which openPasses sets.
	if err := r.uploadBalance(0); err != nil {
		return err
	}

	batch := r.input.flat()
	if err := r.upload(batch, shapes.Make(dtypes.Int32, len(batch))); err != nil {
		return err
	}

	if r.key.kind == gradients && s.task.name.HasGroups() {
		// A loss that compares rows, such as DPO's, is computed on the host after the forward pass. Its gradient with
		// respect to the model's outputs is an input of the programs, but is not known yet. Upload ones as a
		// placeholder, which SetWeights replaces.
		shape := s.rowOutputsShape(r.key)
		return r.upload(slices.Repeat([]float32{1}, shape.Size()), shape)
	}
	return nil
}

// HiddenStates returns the inputs of a language model's head for a batch. Their shape is [Rows, Len, d], or
// [Rows, TargetLen, d] for an encoder-decoder model. Labels and Targets may be nil. The same batch always gives
// the same bits.
func (s *Session) HiddenStates(in shard.Batch) ([]float32, error) {
	if s.task.outputs > 0 {
		return nil, fmt.Errorf("the model's task is %v; only language models have hidden states for their head", s.task)
	}
	return s.firstOutput(programKey{kind: lastStates}, in, nil)
}
