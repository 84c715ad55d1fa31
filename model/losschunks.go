package model

import (
	"cmp"
	"slices"

	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/backend"
	"carillon/job/layout"
	"carillon/nn"
)

// A language model's head runs only on the tokens that have a label, on one chunk of them at a time. All chunks of a shape have one
// size, so they share a program, and a lane runs as many as it needs.

// These limits cap the number of logits that are computed at once. With a large vocabulary, the logits of all tokens would need more
// memory than everything else. Each chunk reads all of the head's weights again, so a GPU or TPU uses fewer and larger chunks. Tests
// change the limits.
var (
	logitsLimit       = 1 << 25
	deviceLogitsLimit = 1 << 28
)

// minDeviceChunk is about the number of tokens below which a GPU takes as long to read the head's weights as to multiply by them.
const minDeviceChunk = 256

// chunkSize returns the tokens in a chunk of a unit, or 0 if it runs once on all positions. Only the last unit of a language model has
// chunks.
func (s *Session) chunkSize(key programKey, u nn.Unit) int {
	computesLoss := u == s.units.last(key.kind) && (key.kind == gradients || key.kind == lossOnly)
	isLanguageLoss := s.task.outputs == 0 && key.term == 0
	if !computesLoss || !isLanguageLoss {
		return 0
	}

	positions := key.Rows * key.Outputs()
	size := cmp.Or(key.Chunk, positions)
	limit := logitsLimit
	if backend.IsDevice(s.model.backendKind) {
		size = max(size, minDeviceChunk)
		limit = deviceLogitsLimit
	}

	// Chunks must sum a trained head's gradient in a buffer as large as the head. A few more logits cost less than that.
	if isTrained := len(s.trainables.packsOf(u)) > 0; isTrained && 2*size > positions {
		size = positions
	}

	size = min(size, positions)
	size = ceilDiv(size, ceilDiv(size*s.model.config.Vocab, limit))
	if size == positions {
		return 0
	}
	return size
}

// chunks returns how often the last unit of a pass runs, given the tokens that have a label.
func (s *Session) chunks(key programKey, labels int) int {
	size := s.chunkSize(key, s.units.last(key.kind))
	if size == 0 {
		return 1
	}
	return max(1, ceilDiv(labels, size))
}

func ceilDiv(a, b int) int { return (a + b - 1) / b }

// lossChunk holds the tokens whose loss one run of a program computes. The tokens are numbered through all rows.
type lossChunk struct {
	tokens *Node // int32 [size]: the token in each place of the chunk
	isUsed *Node // bool [1, size]: false for the places after the last label
	places *Node // int32 [B·T]: each token's place, which may be outside the chunk
}

// newLossChunk returns the chunk whose index is number[0], or nil if the loss is not chunked. The index is an input of
// the program, so that one compiled program serves all chunks.
func (b *unitGraph) newLossChunk(number *Node, list layout.Index[*Node]) *lossChunk {
	size := b.session.chunkSize(b.key.programKey, b.key.Unit)
	if size == 0 {
		return nil
	}

	first := MulScalar(ConvertDType(Reshape(Slice(number, AxisElem(0))), dtypes.Int32), int32(size))
	places := Iota(b.graph, shapes.Make(dtypes.Int32, size), 0)
	lastToken := int32(list.Labeled.Shape().Size() - 1)

	l := &lossChunk{places: Sub(list.Ranks, first)}
	l.tokens = nn.Embedding(list.Labeled, MinScalar(Add(places, first), lastToken))
	l.isUsed = ExpandDims(Equal(nn.Embedding(l.places, l.tokens), places), 0)
	return l
}

// gather returns the chunk's rows [1, size, d] of x [B, T, d].
func (l *lossChunk) gather(x *Node) *Node {
	return ExpandDims(nn.Embedding(Reshape(x, -1, x.Shape().Dim(2)), l.tokens), 0)
}

// pick returns the chunk's values [1, size] of x [B, T], and the given one in its unused places. Without a chunk it returns x.
func (l *lossChunk) pick(x *Node, unused float64) *Node {
	if l == nil {
		return x
	}
	return Where(l.isUsed, ExpandDims(nn.Embedding(Reshape(x, -1), l.tokens), 0), Scalar(x.Graph(), x.DType(), unused))
}

// addTo adds a chunk's values [1, size, d] to the values of the whole batch [B, T, d], at the chunk's tokens.
func (l *lossChunk) addTo(all, chunk *Node) *Node {
	// Each token of the batch looks up its row in the chunk. A token outside the chunk reads the nearest row, which is
	// then replaced by zeros.
	nearest := MaxScalar(MinScalar(l.places, int32(chunk.Shape().Dim(1)-1)), int32(0))
	rows := nn.Embedding(Squeeze(chunk, 0), nearest)
	return Add(all, Reshape(Where(Equal(nearest, l.places), rows, ZerosLike(rows)), all.Shape().Dimensions...))
}

// sum returns the totals of the earlier chunks plus this chunk's gradients. The first numInputs gradients belong to the
// unit's inputs, and the rest to its packs (the device buffers that hold its trainable parameters).
func (l *lossChunk) sum(totals, gradients []*Node, numInputs int) []*Node {
	sums := make([]*Node, len(gradients))
	for i, gradient := range gradients {
		if i < numInputs {
			sums[i] = l.addTo(totals[i], gradient)
		} else {
			sums[i] = Add(totals[i], gradient)
		}
	}
	return sums
}

// sumShapes returns the shapes of the gradient accumulators of a unit that runs in chunks: one for each input
// that needs a gradient, then one for each pack. It returns nil if the unit runs only once.
func (s *Session) sumShapes(key unitKey, in []shapes.Shape) (all []shapes.Shape) {
	if s.chunkSize(key.programKey, key.Unit) == 0 {
		return nil
	}

	all = slices.Clone(in[:key.wanted])
	for _, i := range s.trainables.packsOf(key.Unit) {
		all = append(all, s.trainables.packs[i].shape)
	}
	return all
}

// eachChunk calls run for each chunk of the loss, with r.chunk set to its index.
func (r *pass) eachChunk(run func() error) error {
	chunks := 1
	if r.scope == wholeModel {
		chunks = r.session.chunks(r.key, r.input.Output().NumLabels)
	}

	defer func() { r.chunk = 0 }()
	for i := range chunks {
		r.chunk = i
		if err := run(); err != nil {
			return err
		}
	}
	return nil
}
