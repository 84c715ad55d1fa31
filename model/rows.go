package model

import (
	"cmp"
	"errors"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/backend"
	"carillon/job/rng"
	"carillon/model/sentence"
	"carillon/nn"
	"carillon/objectives"
	"carillon/shard"
)

// Some losses compare a group of rows, such as the chosen and the rejected answer in DPO. They are computed on the
// host, so a pass pauses after its forward half. The caller reads the outputs y, computes the loss, and sets the
// weights w = d loss / d y. The backward half then differentiates the sum of w·y.

// rowOutputsShape returns the shape of a pass's y: [B·E, outputs], or [B, T] for the log-probability of each token's label.
func (s *Session) rowOutputsShape(key programKey) shapes.Shape {
	if s.task.outputs == 0 {
		return shapes.Make(dtypes.Float32, key.Rows, key.Tokens)
	}
	return shapes.Make(dtypes.Float32, s.task.headRows(key.Shape), s.task.outputs)
}

// rowOutputs returns y in a forward program, and the sum of w·y in a gradient program. If the loss has chunks, y covers only the
// current one.
func (b *unitGraph) rowOutputs(p nn.Params, in runNodes) *Node {
	t := b.session.task
	y, targets := t.headOutputs(b.session.model.arch, p, in.inputs)
	if t.name.Generates() {
		y = objectives.LogLikelihood(t.tempered(y), targets)
	}

	if !b.key.gradient {
		return y
	}
	return ReduceAllSum(Mul(in.chunk.pick(in.weights, 0), y))
}

// StartRows runs the forward half of a batch's pass, and returns the outputs of its rows. A row's output is its embedding, its score,
// or the log-probability of the next token at each of its in.Len positions, which is 0 where that token has no label.
//
// Call SetWeights before the backward half. yield, if not nil, is called between units, so that other work can use the session
// meanwhile. An error from it ends the pass. The zero dropout key marks a validation batch, which never gets int16.
func (s *Session) StartRows(in shard.Batch, dropout rng.Key, yield func() error) (*Backward, []float32, error) {
	return s.forwardRows(s.gradientKey(dropout == rng.Key{}), s.trainables, in, dropout, yield)
}

// ReferenceOutputs computes the outputs that StartRows would return with the parameters that KeepReference saved.
// It runs the same programs, so equal parameters give equal bits.
func (s *Session) ReferenceOutputs(in shard.Batch, validates bool, yield func() error) ([]float32, error) {
	b, y, err := s.forwardRows(s.gradientKey(validates), s.reference, in, rng.Key{}, yield)
	if err != nil {
		return nil, err
	}
	return y, b.Close()
}

// KeepReference saves a copy of the current trainable parameters as the reference model. The sessions must share
// their parameters (NewSessionBeside), and must not run a program meanwhile.
func KeepReference(all ...*Session) (err error) {
	for _, s := range all {
		t := s.trainables
		s.reference = &trainables{
			model:   t.model,
			task:    t.task,
			decls:   t.decls,
			size:    t.size,
			packs:   t.packs,
			half:    &bf16Weights{},
			weights: make([]compute.Buffer, len(t.packs)),
		}

		// The first session allocates the host's copy, and the others share it.
		if s == all[0] {
			err = s.reference.allocate()
			copy(s.reference.flat, t.flat)
		} else {
			s.reference.flat = all[0].reference.flat
			s.reference.half = all[0].reference.half
		}

		err = errors.Join(err, s.reference.renew())
	}
	return err
}

// forwardRows is StartRows with the given parameters.
func (s *Session) forwardRows(
	key programKey, trained *trainables, in shard.Batch, dropout rng.Key, yield func() error,
) (*Backward, []float32, error) {
	if err := s.checkInput(in); err != nil {
		return nil, nil, err
	}

	b, err := s.openPasses(key, trained, s.inLists(in), dropout, 0)
	if err != nil {
		return nil, nil, err
	}

	for _, r := range b.all() {
		r.yield = yield
	}
	if err := b.runForward(); err != nil {
		return nil, nil, errors.Join(err, b.Close())
	}

	b.rowWidth = cmp.Or(s.task.outputs, in.Len)
	y := make([]float32, in.Rows*b.rowWidth)
	for _, r := range b.all() {
		ofPass, err := r.readOutputs()
		if err != nil {
			return nil, nil, errors.Join(err, b.Close())
		}
		s.task.eachOutput(r.input, b.rowWidth, func(inBatch, inPass int) { y[inBatch] = ofPass[inPass] })
	}
	return b, y, nil
}

// readOutputs runs the last unit forward, and downloads the pass's y.
func (b *Backward) readOutputs() (y []float32, err error) {
	defer backend.Computing()()

	err = b.eachChunk(func() error {
		outputs, err := b.last(b.dy)
		if err != nil {
			return err
		}

		chunk, err := backend.Download[float32](outputs[0])
		y = append(y, chunk...)
		return errors.Join(err, b.drop(outputs...))
	})

	s := b.session
	if s.chunkSize(b.key, s.units.last(b.key.kind)) == 0 {
		return y, err
	}

	// The chunks have only the tokens with a label.
	list := b.input.Input
	all := make([]float32, len(list.Tokens))
	for rank, at := range list.Labeled[:min(len(y), list.NumLabels)] {
		all[at] = y[rank]
	}
	return all, err
}

// SetWeights sets the gradient of the loss with respect to each output of StartRows. targets is the number of terms that this
// loss adds up, such as pairs.
func (b *Backward) SetWeights(weights []float32, targets int64) error {
	if err := b.uploadBalances(targets); err != nil {
		return err
	}

	for _, r := range b.all() {
		// A shared token has the sum of its rows' weights.
		shape := b.session.rowOutputsShape(r.key)
		ofPass := make([]float32, shape.Size())
		b.session.task.eachOutput(r.input, b.rowWidth, func(inBatch, inPass int) { ofPass[inPass] += weights[inBatch] })

		// The forward half ran with placeholder weights as the last of the shared inputs. Replace them.
		r.fixed = r.fixed[:len(r.fixed)-1]
		if err := r.upload(ofPass, shape); err != nil {
			return err
		}
	}
	return nil
}

// Outputs returns the length of an embedding, or the number of a head's outputs.
func (s *Session) Outputs() int { return s.task.outputs }

// Modules returns the modules that follow the transformer in an embedding model, such as pooling.
func (s *Session) Modules() sentence.Modules { return s.task.modules }
