package nn

import (
	"math"
	"math/bits"

	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"
)

// Routing gives a row to each pair of one of N tokens and one of its k experts. The rows are ordered by expert, and then by token.
// Each of the E experts' rows are padded to whole tiles, as in MegaBlocks (Gale et al., 2022, https://arxiv.org/abs/2211.15841).
//
// There are enough tiles for any routing, so all shapes are static. No scatter adds floats, so all sums have a fixed order.
type Routing struct {
	tile    int  // the rows of a tile
	grouped bool // whether a grouped matmul reads the experts' weights in place, so that the rows need no padding

	counts  *Node // int32 [N, 1]: the number of texts that have each token; 0 for padding
	chosen  *Node // bool [N, E]
	ends    *Node // int32 [E]: the tile after each expert's last
	experts *Node // int32 [tiles]: the expert of each tile
	tokens  *Node // int32 [rows]: the token of each row, or at least N if it has none
	rows    *Node // int32 [N, k]: the rows of each token; for padding, the number of rows
}

// groupedKernel is a backend with a grouped matmul.
type groupedKernel interface {
	UseGroupedKernel(y, a, b, ends *Node, bTransposed bool) error
}

// AssumeGroupedKernel builds the graph that a backend with a grouped matmul would get. It is only for graphs that are analyzed, and
// never run.
func (p Params) AssumeGroupedKernel() { p.b.assumesGrouped = true }

// tileFor returns the rows of a tile, for an expert's mean number of tokens. Large tiles waste work on padding, and small ones on
// copies of the weights. The tile changes the rounding, so it must depend only on shapes.
func tileFor(meanLoad int) int {
	const efficient = 256
	return max(1, meanLoad/2, min(efficient, 2*meanLoad))
}

// route chooses k experts for each row of logits [N, E], and orders the pairs by a counting sort.
func route(p Params, logits, counts *Node, k int) Routing {
	g := p.Graph()
	n := logits.Shape().Dim(0)
	experts := logits.Shape().Dim(1)
	pairs := n * k

	_, hasKernel := g.Backend().(groupedKernel)
	r := Routing{tile: 1, grouped: (hasKernel || p.b.assumesGrouped) && !usesBF16(g)}
	if !r.grouped {
		r.tile = tileFor(pairs / experts)
	}
	tiles := min(pairs, (pairs+experts*(r.tile-1))/r.tile)

	r.counts = BroadcastToDims(integer(g, 1), n, 1)
	if counts != nil {
		r.counts = Reshape(counts, n, 1)
	}
	isToken := GreaterThan(r.counts, integer(g, 0))

	picks := oneIf(Equal(ExpandDims(topK(logits, k), -1), indices(g, 2, n, k, experts)))
	uses := ReduceSum(picks, 1) // [N, E]
	r.chosen = GreaterThan(uses, integer(g, 0))
	uses = masked(isToken, uses)

	tilesOfExpert := Div(AddScalar(ReduceSum(uses, 0), r.tile-1), integer(g, r.tile))
	r.ends = CumSum(tilesOfExpert, 0)
	hasEnded := LessOrEqual(ExpandDims(r.ends, 0), indices(g, 0, tiles, experts))
	r.experts = Min(ReduceSum(oneIf(hasEnded), 1), integer(g, experts-1))

	// lastRow[i, e] is the last row that expert e has given to the tokens 0 to i.
	firstRow := MulScalar(Sub(r.ends, tilesOfExpert), r.tile)
	lastRow := OptimizationBarrier(AddScalar(AddVector(CumSum(uses, 0), firstRow), -1))

	r.rows = ReduceSum(Mul(picks, ExpandDims(lastRow, 1)), 2)
	r.rows = Where(BroadcastToDims(isToken, n, k), r.rows, integer(g, tiles*r.tile))
	r.tokens = r.findTokens(lastRow)
	return r
}

// findTokens finds the token of each row, by a binary search in its expert's column of lastRow [N, E].
func (r Routing) findTokens(lastRow *Node) *Node {
	g := lastRow.Graph()
	n := lastRow.Shape().Dim(0)
	tiles := r.experts.Shape().Dim(0)

	row := indices(g, 0, tiles*r.tile)
	expert := Reshape(BroadcastToDims(ExpandDims(r.experts, 1), tiles, r.tile), -1)

	token := ZerosLike(row)
	for step := 1 << (bits.Len(uint(n)) - 1); step > 0; step /= 2 {
		probed := Min(AddScalar(token, step-1), integer(g, n-1))
		reached := Embedding(Reshape(lastRow, -1), Add(MulScalar(probed, lastRow.Shape().Dim(1)), expert))
		token = OptimizationBarrier(Where(LessThan(reached, row), AddScalar(token, step), token))
	}
	return token
}

// topK returns the columns (int32 [N, k]) of each row's largest values. Of equal values, the first wins on every backend.
func topK(x *Node, k int) *Node {
	g := x.Graph()
	column := indices(g, 1, x.Shape().Dimensions...)

	var picks []*Node
	for range k {
		x = OptimizationBarrier(x)
		isLargest := Equal(x, ReduceAndKeep(x, ReduceMax, -1))
		pick := ReduceAndKeep(Where(isLargest, column, integer(g, x.Shape().Dim(1)-1)), ReduceMin, -1)

		picks = append(picks, pick)
		x = Where(Equal(column, pick), Const(g, float32(-math.MaxFloat32)), x)
	}
	return Concatenate(picks, 1)
}

func integer(g *Graph, i int) *Node { return Const(g, int32(i)) }
func oneIf(condition *Node) *Node   { return ConvertDType(condition, dtypes.Int32) }

// dispatch copies x [N, d] to the rows, and combine adds up each token's rows. Each is the other's gradient.
func (r Routing) dispatch(x *Node) *Node { return withAdjoint(x, r.toRows, r.toTokens) }
func (r Routing) combine(x *Node) *Node  { return withAdjoint(x, r.toTokens, r.toRows) }

func (r Routing) toRows(x *Node) *Node   { return rowsOrZeros(x, r.tokens) }
func (r Routing) toTokens(x *Node) *Node { return ReduceSum(rowsOrZeros(x, r.rows), 1) }

// rowsOrZeros looks up rows of x. An index beyond the last row gives zeros.
func rowsOrZeros(x, at *Node) *Node {
	last := integer(x.Graph(), x.Shape().Dim(0)-1)
	return masked(ExpandDims(LessOrEqual(at, last), -1), Embedding(OptimizationBarrier(x), Min(at, last)))
}

func withAdjoint(x *Node, f, adjoint func(*Node) *Node) *Node {
	forward := func(x *Node) []*Node { return []*Node{f(x)} }
	backward := func(_, dy []*Node) *Node { return adjoint(dy[0]) }
	return customGradient(x, forward, backward)[0]
}

// ofOwnExpert returns x[token, expert] for each row, as [rows, 1].
func (r Routing) ofOwnExpert(x *Node) *Node {
	return Reshape(ReduceSum(Mul(r.tiled(r.dispatch(x)), ExpandDims(r.oneHot(), 1)), 2), -1, 1)
}

// oneHot returns the expert of each tile as [tiles, E].
func (r Routing) oneHot() *Node {
	all := indices(r.ends.Graph(), 1, r.experts.Shape().Dim(0), r.ends.Shape().Dim(0))
	return ConvertDType(Equal(ExpandDims(r.experts, 1), all), dtypes.Float32)
}

func (r Routing) tiled(x *Node) *Node { return Reshape(x, -1, r.tile, x.Shape().Dim(1)) }

// MatT multiplies each row of x [rows, in] by its expert's matrix in w [E, out, in], and returns [rows, out].
func (r Routing) MatT(x, w *Node) *Node {
	forward := func(in []*Node) []*Node { return []*Node{r.multiply(in[0], in[1], "i", "o")} }
	backwardX := func(_, dy []*Node) *Node { return r.multiply(dy[0], w, "o", "i") }
	backwardW := func(_, dy []*Node) *Node { return r.weightGradient(dy[0], x) }
	return customGradients([]*Node{x, w}, forward, backwardX, backwardW)[0]
}

// multiply returns x·w[e] for each row. A matrix has the axes "oi", of which one is summed over, and the other is free.
func (r Routing) multiply(x, w *Node, summed, free string) *Node {
	if r.grouped {
		first := Squeeze(Slice(OptimizationBarrier(w), AxisElem(0)), 0)
		return r.withKernel(dotGeneral(x, first, "m"+summed, "oi", "m"+free), x, w, summed == "i")
	}

	y := dotGeneral(factor(r.tiled(x)), Embedding(factor(w), r.experts), "tm"+summed, "toi", "tm"+free)
	return Reshape(y, x.Shape().Dim(0), -1)
}

// weightGradient returns dyᵀ·x for the rows of each expert: [E, out, in].
func (r Routing) weightGradient(dy, x *Node) *Node {
	if r.grouped {
		return r.withKernel(BroadcastPrefix(dotGeneral(dy, x, "mo", "mi", "oi"), r.ends.Shape().Dim(0)), dy, x, false)
	}

	// With bf16, each tile's gradient is rounded before the sum, as the whole gradient is in PyTorch's autocast.
	ofTiles := dotGeneral(factor(r.tiled(dy)), factor(r.tiled(x)), "tmo", "tmi", "toi")
	return dotGeneral(factor(r.oneHot()), factor(ofTiles), "te", "toi", "eoi")
}

// withKernel returns the grouped matmul of a and b. GoMLX has no node for it, so the kernel replaces a placeholder, which has its shape
// and its cost.
func (r Routing) withKernel(placeholder, a, b *Node, bTransposed bool) *Node {
	if cpu, ok := placeholder.Graph().Backend().(groupedKernel); ok {
		if err := cpu.UseGroupedKernel(placeholder, a, b, r.ends, bTransposed); err != nil {
			panic(err)
		}
	}
	return placeholder
}
