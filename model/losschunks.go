package model

import (
	"slices"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/backend"
	"carillon/nn"
)

// These limits cap the number of logits that are computed at once for a language model's loss. With a large
// vocabulary, the logits of all tokens would need more memory than everything else, so the last unit runs on
// one chunk of the tokens at a time. Each chunk reads all of the head's weights again, so a GPU or TPU uses fewer and
// larger chunks. Tests change the limits.
var (
	logitsLimit       = 1 << 25
	deviceLogitsLimit = 1 << 28
)

// lossChunks returns the number of chunks that a unit runs in, and the tokens per chunk. x is the shape
// [B, T, d] of the unit's input. Only the last unit of a language model is chunked. For other units it returns 1, 0.
func (s *Session) lossChunks(key programKey, u nn.Unit, x shapes.Shape) (chunks, size int) {
	computesLoss := u == s.units.last(key.kind) && (key.kind == gradients || key.kind == lossOnly)
	isLanguageLoss := s.task.outputs == 0 && key.term == 0
	if !computesLoss || !isLanguageLoss {
		return 1, 0
	}

	tokens := x.Dim(0) * x.Dim(1)
	limit := logitsLimit
	if backend.IsDevice(s.model.backendKind) {
		limit = deviceLogitsLimit
	}

	chunks = 1 + (tokens*s.model.config.Vocab-1)/limit
	return chunks, (tokens + chunks - 1) / chunks
}

// lossChunk is the range of a batch's tokens whose loss one run of a program computes.
type lossChunk struct {
	// first is the index in the flattened batch of the first token that no earlier chunk has covered, as int32.
	first *Node
	// rows holds the indices of the chunk's tokens, as int32 [size, 1]. All chunks have the same size, so the last one
	// may overlap its predecessor: 10 tokens in chunks of 4 give 0-3, 4-7 and 6-9, where the last chunk has first = 8.
	rows *Node
}

// newLossChunk returns the chunk whose index is number[0], or nil if the loss is not chunked. The index is an input of
// the program, so that one compiled program serves all chunks.
func (b *unitGraph) newLossChunk(number *Node, in []*Node) *lossChunk {
	if len(in) == 0 {
		return nil
	}

	chunks, size := b.session.lossChunks(b.key.programKey, b.key.Unit, in[0].Shape())
	if chunks == 1 {
		return nil
	}

	tokens := in[0].Shape().Dim(0) * in[0].Shape().Dim(1)
	index := ConvertDType(Reshape(Slice(number, AxisElem(0))), dtypes.Int32)
	first := MulScalar(index, int32(size))
	begin := MinScalar(first, int32(tokens-size))
	rows := Add(Iota(number.Graph(), shapes.Make(dtypes.Int32, size, 1), 0), begin)
	return &lossChunk{first: first, rows: rows}
}

// gather returns the chunk's rows [1, size, d] of x [B, T, d].
func (l *lossChunk) gather(x *Node) *Node {
	return ExpandDims(Gather(Reshape(x, -1, x.Shape().Dim(2)), l.rows), 0)
}

// labels selects the chunk's labels [1, size] from the batch's labels [B, T]. It masks the overlap with the previous chunk.
func (l *lossChunk) labels(all *Node) *Node {
	mine := GreaterOrEqual(Squeeze(l.rows, 1), l.first)
	labels := Gather(Reshape(all, -1), l.rows)
	return ExpandDims(Where(mine, labels, Scalar(all.Graph(), dtypes.Int32, nn.IgnoreIndex)), 0)
}

// addTo adds a chunk's values [1, size, d] to the values of the whole batch [B, T, d], at the chunk's positions.
func (l *lossChunk) addTo(all, chunk *Node) *Node {
	dims := all.Shape().Dimensions
	size := chunk.Shape().Dim(1)

	// Each token of the batch looks up its row in the chunk. A token outside the chunk reads the nearest row, which is
	// then replaced by zeros.
	begin := Reshape(Slice(l.rows, AxisElem(0), AxisElem(0)))
	at := Sub(Iota(all.Graph(), shapes.Make(dtypes.Int32, dims[0]*dims[1], 1), 0), begin)
	fromBegin := GreaterOrEqual(at, ZerosLike(at))
	beforeEnd := LessThan(at, Scalar(at.Graph(), dtypes.Int32, size))
	inside := Squeeze(LogicalAnd(fromBegin, beforeEnd), 1)

	rows := Gather(Squeeze(chunk, 0), MaxScalar(MinScalar(at, int32(size-1)), int32(0)))
	return Add(all, Reshape(Where(inside, rows, ZerosLike(rows)), dims...))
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
	if len(in) == 0 {
		return nil
	}
	if chunks, _ := s.lossChunks(key.programKey, key.Unit, in[0]); chunks == 1 {
		return nil
	}

	all = slices.Clone(in[:key.wanted])
	for _, i := range s.trainables.packsOf(key.Unit) {
		all = append(all, s.trainables.packs[i].shape)
	}
	return all
}

// eachChunk calls run for each chunk of the loss, with r.chunk set to its index. x is the last unit's input.
func (r *pass) eachChunk(x []compute.Buffer, run func() error) error {
	chunks := 1
	if len(x) > 0 && r.scope == wholeModel {
		chunks, _ = r.session.lossChunks(r.key, r.session.units.last(r.key.kind), backend.ShapesOf(x)[0])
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
