package model

import (
	"cmp"
	"errors"
	"slices"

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

// rowOutputsShape returns the shape of y: [B, outputs], or [B, T] for the log-probability of the token after each position.
func (s *Session) rowOutputsShape(key programKey) shapes.Shape {
	return shapes.Make(dtypes.Float32, key.rows, cmp.Or(s.task.outputs, key.len))
}

// rowOutputs returns y in a forward program, and the sum of w·y in a gradient program.
//
// For a language model, this y also has entries for the virtual tokens of prompt tuning, which get the weight 0. If
// the logits are too large to compute at once, y covers only the current chunk of the batch's tokens.
func (b *unitGraph) rowOutputs(p nn.Params, in runNodes) *Node {
	t := b.session.task
	w := in.weights
	y, targets := t.headOutputs(b.session.model.arch, p, in.inputs)

	if t.name.Generates() {
		y = objectives.LogLikelihood(t.tempered(y), targets)
		w = nn.PadZeros(w, 1, b.session.promptTokens(), 0)
	}

	if !b.key.gradient {
		return y
	}
	if in.chunk != nil {
		w = Squeeze(in.chunk.gather(ExpandDims(w, -1)), 2)
	}
	return ReduceAllSum(Mul(w, y))
}

// promptTokens returns the number of virtual tokens that precede a row's hidden states. It is 0 for prefix tuning,
// whose virtual tokens exist only as attention keys and values.
func (s *Session) promptTokens() int {
	if _, isPrefix := s.method.(nn.KeysValues); isPrefix {
		return 0
	}
	return s.task.virtualTokens(s.method)
}

// StartRows runs the forward half of a pass for each batch, and returns the outputs of each batch. A row's
// output is its embedding, its score, or the log-probability of the next token wherever that token has a label.
//
// Call SetWeights before the backward half, which sums the gradients of all passes. yield, if not nil, is called
// between units, so that other work can use the session meanwhile. An error from it ends the pass.
func (s *Session) StartRows(batches []shard.Batch, dropout rng.Key, yield func() error) (*Backward, [][]float32, error) {
	s.mu.RLock()

	var passes []*Backward
	var outputs [][]float32
	for i, in := range batches {
		// Each pass numbers its dropout operations from a different start, so that it gets different random numbers.
		b, y, err := s.forwardRows(s.trainables, in, dropout, uint32(i)<<16, yield)
		if err != nil {
			s.mu.RUnlock()
			opened := &Backward{terms: passes}
			return nil, nil, errors.Join(err, opened.closeTerms())
		}

		passes = append(passes, b)
		outputs = append(outputs, y)
	}

	// The caller gets only the first Backward. Attach the others to it, so that they run and are closed with it.
	passes[0].terms = passes[1:]
	return passes[0], outputs, nil
}

// ReferenceOutputs computes the outputs that StartRows would return with the parameters that KeepReference saved.
// It runs the same programs, so equal parameters give equal bits.
func (s *Session) ReferenceOutputs(batches []shard.Batch, yield func() error) (outputs [][]float32, err error) {
	s.mu.RLock()
	defer s.mu.RUnlock()

	for _, in := range batches {
		b, y, err := s.forwardRows(s.reference, in, rng.Key{}, 0, yield)
		if err != nil {
			return nil, err
		}
		if err := b.close(); err != nil {
			return nil, err
		}

		outputs = append(outputs, y)
	}
	return outputs, nil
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

// forwardRows runs the forward half of one pass. The caller must hold s.mu for reading.
func (s *Session) forwardRows(
	trained *trainables, in shard.Batch, dropout rng.Key, site uint32, yield func() error,
) (b *Backward, y []float32, err error) {
	if err := s.checkInput(in); err != nil {
		return nil, nil, err
	}

	r, err := s.startBatch(s.task.key(programKey{kind: gradients}, in), in, dropoutInput(dropout))
	if err != nil {
		return nil, nil, err
	}

	r.trained = trained
	r.site = site
	r.yield = yield

	b = newBackward(r, wholeModel)
	if err := b.runForward(); err != nil {
		return nil, nil, errors.Join(err, r.close())
	}

	y, err = b.readOutputs()
	if err != nil {
		return nil, nil, errors.Join(err, r.close())
	}
	return b, y, nil
}

// readOutputs runs the last unit forward, and downloads the outputs y of all rows, without virtual tokens.
func (b *Backward) readOutputs() ([]float32, error) {
	defer backend.Computing()()

	width := b.session.rowOutputsShape(b.key).Dim(1)
	skipped := 0
	if b.session.task.name.Generates() {
		skipped = b.session.promptTokens()
	}

	all := make([]float32, b.key.rows*(skipped+width))
	err := b.eachChunk(b.dy, func() error {
		outputs, err := b.last(b.dy)
		if err != nil {
			return err
		}

		// All chunks have the same size, so the last one may begin with tokens of the previous one. For example, 10
		// tokens in chunks of 4 give 0-3, 4-7 and 6-9. Skip those repeated tokens.
		chunk, err := backend.Download[float32](outputs[0])
		rest := all[min(b.chunk*len(chunk), len(all)):]
		overlap := max(0, len(chunk)-len(rest))
		copy(rest, chunk[overlap:])
		return errors.Join(err, b.drop(outputs...))
	})

	var y []float32
	for row := range slices.Chunk(all, skipped+width) {
		y = append(y, row[skipped:]...)
	}
	return y, err
}

// SetWeights sets the gradient of the loss with respect to each output of StartRows. targets is the number of terms that this
// loss adds up, such as pairs.
func (b *Backward) SetWeights(weights [][]float32, targets int64) error {
	for i, r := range append([]*Backward{b}, b.terms...) {
		if err := r.uploadBalance(float64(targets) / float64(len(weights))); err != nil {
			return err
		}

		// The forward half ran with placeholder weights as the last of the shared inputs. Replace them.
		r.fixed = r.fixed[:len(r.fixed)-1]
		if err := r.upload(weights[i], b.session.rowOutputsShape(r.key)); err != nil {
			return err
		}
	}
	return nil
}

// Outputs returns the length of an embedding, or the number of a head's outputs.
func (s *Session) Outputs() int { return s.task.outputs }

// Modules returns the modules that follow the transformer in an embedding model, such as pooling.
func (s *Session) Modules() sentence.Modules { return s.task.modules }
