package nn

import (
	"cmp"
	"strings"

	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/job"
)

// blockSize returns the number of queries in a block, for a row of t tokens. Changing it changes the rounding, and
// so the trained weights.
//
// The loop over the blocks is unrolled in the graph, because a GPU waits for the host in each iteration of a real
// loop. More blocks therefore take longer to compile, while fewer need more memory; 16 is a good compromise. The
// upper limit on a block's size keeps the memory of very long rows linear in t.
func blockSize(t int) int {
	const (
		blocks   = 16
		smallest = 128
		largest  = 1024
	)

	if t <= largest {
		return smallest
	}
	return min(max(job.PaddedLength(t)/blocks, 2*smallest), largest)
}

// blockwise is self-attention that never holds the scores or the mask of a whole row. It takes one block of queries at a time,
// with only the keys that this block can see (Rabe and Staats, 2021, https://arxiv.org/abs/2112.05682). The backward pass
// recomputes a block's weights from their log-sum-exp (Dao, 2023, https://arxiv.org/abs/2307.08691, algorithm 2).
//
// The einsums name their axes as follows: b is the row, h the key head, g one of the G query heads that share it,
// t the query, s the key, and d the head's width.
type blockwise struct {
	Scores
	sequence Sequence
	length   int // number of tokens in a row
	prefix   int // number of keys that prefix tuning has put before the tokens' keys
}

// newBlockwise returns the attention of a sequence with rows of t tokens.
func newBlockwise(s Sequence, t, prefix int, sc Scores) blockwise {
	return blockwise{Scores: sc, sequence: s, length: t, prefix: prefix}
}

// apply returns the attention [B, H, T, hd] for q [B, H, T, hd], and k and v [B, KV, prefix+T, hd].
func (a blockwise) apply(q, k, v *Node) *Node {
	dims := q.Shape().Dimensions
	q = groupHeads(MulScalar(q, a.Scale), k.Shape().Dim(1))

	y, logSumExp := a.forward(q, k, v)
	y = Keep(y)
	logSumExp = keepFloat32(logSumExp)

	result := withGradients(y, []*Node{q, k, v}, func(dy *Node) []*Node {
		dq, dk, dv := a.backward(q, k, v, y, logSumExp, dy)
		return []*Node{dq, dk, dv}
	})
	return Reshape(result, dims...)
}

// forward returns the attention [B, KV, G, T, hd] for scaled queries of that shape, and the log-sum-exp [B, KV, G, T, 1] of each
// query's scores.
func (a blockwise) forward(q, k, v *Node) (y, logSumExp *Node) {
	// The barriers make XLA compute the inputs once, and not again for each block.
	q = OptimizationBarrier(q)
	k = OptimizationBarrier(k)
	v = OptimizationBarrier(v)

	var outputs, logSumExps []*Node
	previous := []*Node{q}

	for _, b := range a.blocks(a.sequence, a.length, a.prefix) {
		b.waitFor(previous...)

		scores := softCap(einsum(b.queryRows(q), b.keyRows(k), "bhgtd", "bhsd", "bhgts"), a.Cap)
		scores = a.hide(b, scores, "bhgts")

		// Without the barrier, XLA's GPU compiler sees a softmax, and takes seconds for each block to search for its best tiling.
		largest := OptimizationBarrier(ReduceAndKeep(scores, ReduceMax, -1))
		weights := softmaxExp(Sub(scores, largest))
		sum := ReduceAndKeep(weights, ReduceSum, -1)
		output := Div(einsum(weights, b.keyRows(v), "bhgts", "bhsd", "bhgtd"), sum)

		outputs = append(outputs, output)
		logSumExps = append(logSumExps, Add(largest, Log(sum)))
		previous = []*Node{output}
	}

	return Concatenate(outputs, -2), Concatenate(logSumExps, -2)
}

// backward returns the gradients of q, k and v. y and logSumExp are the results of the forward pass, and dy is the
// gradient of y.
//
// The scores are transposed here, with the queries on the last axes. Two of the three matmuls that read the scores
// sum over the queries, and a CPU sums contiguous values faster.
func (a blockwise) backward(q, k, v, y, logSumExp, dy *Node) (dq, dk, dv *Node) {
	q = OptimizationBarrier(q)
	k = OptimizationBarrier(k)
	v = OptimizationBarrier(v)
	dy = OptimizationBarrier(dy)

	// The gradient of softmax needs Σ weights·dWeights over all keys. That equals Σ y·dy over the head's width, which
	// is cheaper (D in Dao's algorithm 2).
	mean := ReduceAndKeep(Mul(y, dy), ReduceSum, -1)

	var dQueries []*Node
	dk = ZerosLike(k)
	dv = ZerosLike(v)
	previous := []*Node{mean}

	for _, b := range a.blocks(a.sequence, a.length, a.prefix) {
		b.waitFor(previous...)
		queries := b.queryRows(q)
		keys := b.keyRows(k)
		dOutput := b.queryRows(dy)

		scores := softCap(einsum(keys, queries, "bhsd", "bhgtd", "bhsgt"), a.Cap)
		weights := softmaxExp(Sub(a.hide(b, scores, "bhsgt"), b.forEachKey(logSumExp)))

		dWeights := einsum(b.keyRows(v), dOutput, "bhsd", "bhgtd", "bhsgt")
		dScores := Mul(weights, Sub(dWeights, b.forEachKey(mean)))
		if a.Cap != 0 {
			// The derivative of tanh is 1 - tanh².
			dScores = Mul(dScores, OneMinus(Square(MulScalar(scores, 1/a.Cap))))
		}

		dQuery := einsum(keys, dScores, "bhsd", "bhsgt", "bhdgt")
		dQueries = append(dQueries, OptimizationBarrier(TransposeAllAxes(dQuery, 0, 1, 3, 4, 2)))
		dk = b.addToKeyRows(dk, einsum(dScores, queries, "bhsgt", "bhgtd", "bhsd"))
		dv = b.addToKeyRows(dv, einsum(weights, dOutput, "bhsgt", "bhgtd", "bhsd"))
		previous = []*Node{dQuery, dk, dv}
	}

	return Concatenate(dQueries, -2), dk, dv
}

// hide returns a block's scores with maskValue where a query must not see a key. axes names the axes of the scores.
func (a blockwise) hide(b attentionBlock, scores *Node, axes string) *Node {
	g := scores.Graph()
	s := a.sequence
	rows := scores.Shape().Dim(0)

	// along reshapes x[:, from:to] so that it lies on the named axis of the scores, and broadcasts over the others. Index i of x is
	// that of key i, so the tokens follow the prefix.
	along := func(axis string, x *Node, from, to int) *Node {
		dims := []int{rows, 1, 1, 1, 1}
		dims[strings.Index(axes, axis)] = to - from
		return Reshape(SliceAxis(x, 1, AxisRange(from, to)), dims...)
	}
	ofKeys := func(x *Node) *Node { return along("s", x, b.keys.from, b.keys.to) }
	ofQueries := func(x *Node) *Node { return b.inTurn(along("t", x, a.prefix+b.queries.from, a.prefix+b.queries.to)) }
	afterPrefix := func(x *Node) *Node { return ConvertDType(PadZeros(x, 1, a.prefix, 0), dtypes.Float32) }

	// The barrier makes XLA store the indices in memory. On a CPU, reading them is faster than recomputing them.
	index := OptimizationBarrier(Iota(g, shapes.Make(dtypes.Float32, rows, a.prefix+a.length), 1))
	isPrefix := LessThan(index, Scalar(g, dtypes.Float32, a.prefix))
	positions := index

	var seen *Node
	switch {
	case !a.Causal:
		// Padding has the number 0, and so is a text of its own. That way even a padding token sees at least one key.
		texts := afterPrefix(s.Mask)
		seen = Equal(ofQueries(texts), ofKeys(texts))
		if b.keys.from < a.prefix {
			seen = LogicalOr(seen, ofKeys(isPrefix))
		}
	case s.isPacked():
		ends := AddScalar(Where(isPrefix, Scalar(g, dtypes.Float32, a.length), afterPrefix(s.Ends)), a.prefix)
		seen = LogicalAnd(LessOrEqual(ofKeys(index), ofQueries(index)), LessThan(ofQueries(index), ofKeys(ends)))
		positions = Where(isPrefix, index, AddScalar(afterPrefix(s.Depths), a.prefix))
	default:
		seen = LessOrEqual(ofKeys(index), ofQueries(index))
	}

	if a.Window > 0 {
		distances := Abs(Sub(ofKeys(positions), ofQueries(positions)))
		seen = LogicalAnd(seen, LessThan(distances, Scalar(g, dtypes.Float32, a.Window)))
	}

	return Where(BroadcastToDims(seen, scores.Shape().Dimensions...), scores, Scalar(g, dtypes.Float32, maskValue))
}

// blocks divides t queries into blocks, and finds the range of keys that each block needs. Causal attention excludes the keys after
// the block's last query. A sliding window, and the limit on a text's length, exclude those that are too far from all of its queries.
func (sc Scores) blocks(s Sequence, t, prefix int) (blocks []attentionBlock) {
	// In a list, shared tokens and the prefix may lie anywhere before the rest of a text.
	reach := prefix + t
	if !s.isPacked() || (!s.isShared() && prefix == 0) {
		reach = min(cmp.Or(sc.Window, reach), cmp.Or(s.Side.Longest, reach)) - 1
	}

	size := blockSize(t)
	for from := 0; from < t; from += size {
		queries := span{from: from, to: min(t, from+size)}

		keys := span{from: max(0, prefix+queries.from-reach), to: prefix + min(t, queries.to+reach)}
		if sc.Causal {
			keys.to = prefix + queries.to
		}

		blocks = append(blocks, attentionBlock{queries: queries, keys: keys})
	}
	return blocks
}

// span is the range of indices [from, to).
type span struct{ from, to int }

func (s span) len() int { return s.to - s.from }

// attentionBlock is some consecutive queries, and the keys that any of them can see.
type attentionBlock struct {
	queries, keys span
	zero          *Node // a scalar 0 that depends on the results passed to waitFor
}

// waitFor forces the compiler to compute the given results before this block, by adding a fake dependency to the
// block's inputs. Otherwise the compiler may start all blocks at once, or keep the scores of the forward pass for
// the backward pass. Either would make the memory quadratic in the length of the row.
func (b *attentionBlock) waitFor(results ...*Node) {
	b.zero = SchedulingBarrier(ScalarZero(results[0].Graph(), dtypes.Float32), results...)
}

// inTurn returns x + 0. The zero comes from waitFor, so nothing that uses the sum can run before this block's turn.
func (b *attentionBlock) inTurn(x *Node) *Node { return Add(x, b.zero) }

// queryRows returns the rows of x [..., T, n] that belong to the block's queries.
func (b *attentionBlock) queryRows(x *Node) *Node {
	return b.inTurn(SliceAxis(x, -2, AxisRange(b.queries.from, b.queries.to)))
}

// forEachKey takes x [B, KV, G, T, 1], which holds one value per query, and selects the block's t queries. The
// result is [B, KV, 1, G, t], so that it broadcasts over the keys of the transposed scores.
func (b *attentionBlock) forEachKey(x *Node) *Node {
	return ExpandDims(SliceAxis(Squeeze(x, -1), -1, AxisRange(b.queries.from, b.queries.to)), 2)
}

// keyRows returns the rows of x [B, KV, prefix+T, hd] that belong to the block's keys.
func (b *attentionBlock) keyRows(x *Node) *Node {
	return b.inTurn(SliceAxis(x, 2, AxisRange(b.keys.from, b.keys.to)))
}

// addToKeyRows adds x to the block's rows of sum [B, KV, prefix+T, hd]. Without the barrier, XLA would fuse the additions of all
// blocks, and keep their terms until the end.
func (b *attentionBlock) addToKeyRows(sum, x *Node) *Node {
	return OptimizationBarrier(Add(sum, PadZeros(x, 2, b.keys.from, sum.Shape().Dim(2)-b.keys.to)))
}
