package model

import (
	"errors"
	"fmt"
	"slices"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"

	"carillon/job/rng"
	"carillon/model/backend"
	"carillon/shard"
)

// Gradient returns the loss of a batch, summed over its tokens with a label (of a
// classifier, over its rows), and fills grad (Size numbers) with the gradient of that
// sum and of the recipe's loss terms. dropout is the random key of the batch's dropout; the zero key turns dropout off.
func (s *Session) Gradient(in shard.Batch, dropout rng.Key, grad []float32) (loss float32, err error) {
	if len(grad) != s.trainables.size {
		return 0, fmt.Errorf("the gradient vector has %d elements, expected %d", len(grad), s.trainables.size)
	}
	b, err := s.Start(in, dropout)
	if err != nil {
		return 0, err
	}
	clear(grad)
	for i := len(s.trainables.buckets) - 1; err == nil && i >= 0; i-- {
		loss, err = b.Next(addInto(grad[s.trainables.buckets[i].from:]))
	}
	return loss, errors.Join(err, b.Close())
}

// Loss returns the loss of a batch, summed as Gradient does, without dropout and noise.
// It runs Gradient's programs: a session that trains has compiled them already.
func (s *Session) Loss(in shard.Batch) (loss float32, err error) {
	return s.LossYielding(in, nil)
}

// LossYielding is Loss with a yield function as in decoding.Config.
func (s *Session) LossYielding(in shard.Batch, yield func() error) (loss float32, err error) {
	b, err := s.openTask(in, rng.Key{}, false)
	if err != nil {
		return 0, err
	}

	b.yield = yield
	if err := b.runForward(); err != nil {
		return 0, errors.Join(err, b.Close())
	}

	defer backend.Computing()()
	err = b.downloads.finish(b.last(b.dy, discard))
	return b.loss, errors.Join(err, b.Close())
}

// Evaluate returns the loss of a batch as Loss does, up to rounding. It compiles
// programs that keep nothing for a gradient. For a classifier it also returns the head's outputs
// [Rows, classes], for token_cls [Rows, Len, classes], for a regression [Rows, 1]; Labels and Targets
// may be nil then, and the loss is 0.
func (s *Session) Evaluate(in shard.Batch) (loss float32, outputs []float32, err error) {
	return s.EvaluateYielding(in, nil)
}

// EvaluateYielding is Evaluate with a yield function as in decoding.Config.
func (s *Session) EvaluateYielding(in shard.Batch, yield func() error) (loss float32, outputs []float32, err error) {
	err = s.runBatch(programKey{kind: lossOnly}, in, make([]uint32, in.Rows), func(r *pass) error {
		r.yield = yield
		x, err := r.forward()
		if err != nil {
			return err
		}
		return r.eachPart(x, func() error {
			buffers, err := r.last(x)
			if err != nil {
				return err
			}
			part, err := scalar(buffers[0])
			loss += part
			if err != nil || s.task.outputs == 0 {
				return err
			}
			outputs, err = backend.Download[float32](buffers[1])
			return err
		})
	})
	return loss, outputs, err
}

// dropoutInput returns the program's dropout input: the key, and 1 if dropout is on.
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

// Logits returns the logits [Rows, Len, vocabulary] at all positions, of the decoder if
// there is one. Labels and a decoder's Targets may be nil.
func (s *Session) Logits(in shard.Batch) ([]float32, error) {
	if s.task.outputs > 0 {
		return nil, fmt.Errorf("the model's task is %v: it has no next token", s.task)
	}
	return s.firstOutput(programKey{kind: allLogits}, in, nil)
}

// firstOutput runs the model on a batch, and returns what it computes first.
func (s *Session) firstOutput(k programKey, in shard.Batch, yield func() error) (out []float32, err error) {
	err = s.runBatch(k, in, make([]uint32, in.Rows), func(r *pass) error {
		r.yield = yield
		out, err = r.numbers()
		return err
	})
	return out, err
}

// key completes the key of a program with the shape of a batch.
func (t task) key(key programKey, in shard.Batch) programKey {
	key.rows = in.Rows
	key.len = in.Len
	if t.hasDecoder {
		key.target = in.TargetLen
	}
	return key
}

// runBatch checks a batch, and lets use run the model on it. extra are the dropout's inputs or the
// positions of the logits, see runNodes.
func (s *Session) runBatch(k programKey, in shard.Batch, extra []uint32, use func(*pass) error) error {
	if err := s.checkInput(in); err != nil {
		return err
	}
	s.limitPrograms()
	s.mu.RLock()
	defer s.mu.RUnlock()
	r, err := s.startBatch(s.task.key(k, in), in, extra)
	if err != nil {
		return err
	}
	return errors.Join(use(r), r.close())
}

// startBatch moves a batch to the device. s.mu is held for reading until the run is closed.
func (s *Session) startBatch(key programKey, in shard.Batch, extra []uint32) (*pass, error) {
	r := s.newPass(key)
	r.tokens = slices.Clone(in.Tokens) // the caller may reuse the batch before the backward pass
	err := r.upload(extra, shapes.Make(dtypes.Uint32, len(extra)))
	if err == nil {
		err = r.upload(s.task.batch(in), shapes.Make(dtypes.Int32, 4, in.Rows, in.Len))
	}
	if err == nil && s.task.head().labelSets {
		n := s.task.outputs
		err = r.upload(targetsOrNone(in, in.Rows*n), shapes.Make(dtypes.Int32, in.Rows, n))
	}
	if err == nil && key.target > 0 {
		decoder := slices.Concat(in.DecoderTokens, targetsOrNone(in, len(in.DecoderTokens)))
		err = r.upload(decoder, shapes.Make(dtypes.Int32, 2, in.Rows, in.TargetLen))
	}
	shape := s.rowOutputsShape(key)
	if err == nil && key.kind == gradients && s.task.name.HasGroups() {
		err = r.upload(slices.Repeat([]float32{1}, shape.Size()), shape) // until SetWeights
	}
	if err != nil {
		return nil, errors.Join(err, r.close())
	}
	return r, nil
}

// HiddenStates returns the inputs of a language model's head for a batch, [Rows, Len, d],
// or of the decoder's rows [Rows, TargetLen, d]. Labels and a decoder's Targets may be
// nil. The same batch gives the same bits.
func (s *Session) HiddenStates(in shard.Batch) ([]float32, error) {
	if s.task.outputs > 0 {
		return nil, fmt.Errorf("the model's task is %v; only language models have hidden states for their head", s.task)
	}
	return s.firstOutput(programKey{kind: lastStates}, in, nil)
}
