package nn

import (
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"
)

// DeltaRule holds the inputs of the gated delta rule, a form of linear attention (Yang et al., 2025,
// https://arxiv.org/abs/2412.06464, section 3). Each head has a state S [dk, dv], which is zero where a segment
// begins. A segment is one text of a row. For each token:
//
//	S ← exp(Decay)·S,   S ← S + Beta·k(v − Sᵀk)ᵀ,   output = Sᵀq
//
// Its matmuls stay in float32 even with bf16, as in transformers.
type DeltaRule struct {
	Q, K, V     *Node // the queries and keys [B, H, T, dk], and the values [B, H, T, dv]
	Decay, Beta *Node // [B, H, T, 1]: the logarithm of the forget gate (at most 0), and the writing strength
}

// Apply returns the outputs [B, H, T, dv]. Padding leaves the state unchanged. During generation, the block must
// call CausalConv first, because Apply stores its state after the convolution's entry in KVCache.Recurrent.
func (r DeltaRule) Apply(p Params, s Sequence) (y *Node) {
	cache := p.b.cache
	if cache.stepping() {
		y, cache.Recurrent[deltaRuleState] = r.step(cache.Recurrent[deltaRuleState])
		return y
	}

	// In a list, shared tokens do not lie before the rest of each text.
	if s.isShared() {
		return s.throughSlots(func(_ int, c slots) *Node {
			inSlots := DeltaRule{
				Q:     c.queries(r.Q),
				K:     c.context(r.K),
				V:     c.context(r.V),
				Decay: c.context(r.Decay),
				Beta:  c.context(r.Beta),
			}
			return inSlots.Apply(p, c.rows)
		})
	}

	b := r.Q.Shape().Dim(0)
	h := r.Q.Shape().Dim(1)
	t := r.Q.Shape().Dim(2)
	size := chunkSize(t)

	// chunks pads x [B, H, T, n] and cuts it into [B·H, N, size, n].
	chunks := func(x *Node) *Node {
		return Reshape(PadZeros(x, 2, 0, (size-t%size)%size), b*h, -1, size, x.Shape().Dim(3))
	}

	segments := chunks(BroadcastToDims(Reshape(s.Mask, b, 1, t, 1), b, h, t, 1))
	isToken := GreaterThan(segments, ZerosLike(segments))
	if !s.isPacked() {
		segments = OnesLike(segments)
	}

	inChunks := DeltaRule{
		Q:     chunks(r.Q),
		K:     chunks(r.K),
		V:     chunks(r.V),
		Decay: masked(isToken, chunks(r.Decay)),
		Beta:  masked(isToken, chunks(r.Beta)),
	}
	y, state := inChunks.chunked(segments)

	if cache != nil {
		cache.Recurrent = append(cache.Recurrent, Reshape(state, b, h, state.Shape().Dim(1), -1))
	}
	return SliceAxis(Reshape(y, b, h, -1, y.Shape().Dim(3)), 2, AxisRange(0, t))
}

// step applies the rule to one token of each row, and to the state [B, H, dk, dv].
func (r DeltaRule) step(state *Node) (y, next *Node) {
	state = Mul(state, Exp(r.Decay))
	value := Mul(Sub(r.V, matmul32(r.K, state)), r.Beta)
	next = Add(state, Mul(Transpose(r.K, 2, 3), value))
	return matmul32(r.Q, next), next
}

// chunkSize returns the chunk length for a row of t tokens, a power of two. Changing it changes the rounding, and
// so the trained weights. The loop over the chunks is unrolled, so long rows get larger chunks to limit the compile
// time.
func chunkSize(t int) int {
	const (
		preferredSize = 64
		maxSize       = 512
		maxChunks     = 32
	)

	size := 2
	for size < min(t, preferredSize) {
		size *= 2
	}
	for size*maxChunks < t && size < maxSize {
		size *= 2
	}
	return size
}

// chunked applies the rule to inputs [H, N, C, n] that are cut into N chunks of C tokens. Here H counts the heads of
// all rows. segments [H, N, C, 1] holds each token's segment number. chunked returns the outputs and the final state
// [H, dk, dv]. All chunks are computed in parallel, except for two matmuls each that need the previous chunk's state.
func (r DeltaRule) chunked(segments *Node) (y, state *Node) {
	g := r.Q.Graph()
	h := r.Q.Shape().Dim(0)
	n := r.Q.Shape().Dim(1)
	c := r.Q.Shape().Dim(2)
	asRow := func(x *Node) *Node { return Reshape(x, h, n, 1, c) }
	last := func(x *Node) *Node { return SliceAxis(x, 2, AxisRange(c-1)) }

	// A token sees the earlier tokens of its segment. It reads the incoming state only if it continues the segment
	// with which the previous chunk ended.
	earlier := GreaterOrEqual(indices(g, 2, h, n, c, c), indices(g, 3, h, n, c, c))
	seen := LogicalAnd(earlier, Equal(segments, asRow(segments)))
	continues := Equal(segments, SliceAxis(PadZeros(last(segments), 1, 1, 0), 1, AxisRange(0, n)))

	// Compute three decay factors: between each pair of tokens, from the chunk's start to each token, and from each
	// token to the chunk's end. All exponents are at most 0, so Exp cannot overflow.
	total := ReduceAndKeep(masked(seen, BroadcastToDims(asRow(r.Decay), h, n, c, c)), ReduceSum, -1)
	between := masked(seen, Exp(masked(seen, Sub(total, asRow(total)))))
	sinceStart := masked(continues, Exp(total))
	untilEnd := Reshape(last(between), h, n, c, 1)

	// Each token adds k·valueᵀ to the state, where value = Beta·(v − Sᵀk) depends on the values of the tokens before it.
	// Within a chunk, this is a triangular system of equations. Solve it for all chunks at once, leaving the state S
	// at the chunk's start unknown: the chunk's values are then u − w·S.
	scores := func(x *Node) *Node { return Mul(einsum32(x, r.K, "hnik", "hnjk", "hnij"), between) }
	inverse := invertUnitLower(scores(Mul(r.K, r.Beta)))
	u := unbind(matmul32(inverse, Mul(r.V, r.Beta)))
	w := unbind(matmul32(inverse, Mul(r.K, Mul(r.Beta, sinceStart))))
	keys := unbind(Mul(r.K, untilEnd))
	kept := unbind(last(sinceStart))

	// Carry the state from chunk to chunk.
	state = Zeros(g, shapes.Make(dtypes.Float32, h, r.K.Shape().Dim(3), r.V.Shape().Dim(3)))
	states := make([]*Node, n)
	values := make([]*Node, n)
	for i := range n {
		states[i] = state
		values[i] = Sub(u[i], einsum32(w[i], state, "hck", "hkv", "hcv"))
		state = Add(Mul(state, kept[i]), einsum32(keys[i], values[i], "hck", "hcv", "hkv"))
	}

	fromState := matmul32(Mul(r.Q, sinceStart), Stack(states, 1))
	fromChunk := matmul32(scores(r.Q), Stack(values, 1))
	return Add(fromState, fromChunk), state
}

// invertUnitLower returns (I + L)⁻¹, where L is the strictly lower triangle of a [H, N, C, C]. It uses block matrix
// inversion, and doubles the size of the inverted diagonal blocks in each round. The product
// (I − L)(I + L²)(I + L⁴)… would be shorter, but loses all precision if the keys are similar.
func invertUnitLower(a *Node) *Node {
	g := a.Graph()
	c := a.Shape().Dim(3)
	i := indices(g, 2, 1, 1, c, c)
	j := indices(g, 3, 1, 1, c, c)
	sameBlock := func(size int) *Node { return Equal(Div(i, Const(g, int32(size))), Div(j, Const(g, int32(size)))) }

	// corners keeps the lower left quarter of each diagonal block with a side of 2·size.
	corners := func(a *Node, size int) *Node {
		inOtherHalf := LogicalAnd(sameBlock(2*size), LogicalNot(sameBlock(size)))
		return masked(LogicalAnd(inOtherHalf, GreaterThan(i, j)), a)
	}

	forward := func(a *Node) []*Node {
		x := Sub(ConvertDType(Equal(i, j), dtypes.Float32), corners(a, 1))
		for size := 2; size < c; size *= 2 {
			x = Sub(x, matmul32(matmul32(x, corners(a, size)), x))
		}
		return []*Node{x}
	}

	// The gradient of an inverse x is −xᵀ·dx·xᵀ.
	backward := func(x, dx []*Node) *Node {
		belowDiagonal := GreaterThan(i, j)
		left := einsum32(x[0], dx[0], "hnji", "hnjk", "hnik")
		return masked(belowDiagonal, Neg(einsum32(left, x[0], "hnij", "hnkj", "hnik")))
	}

	return customGradient(a, forward, backward)[0]
}

// matmul32 multiplies the matrices of a [H, N, i, j] and b [H, N, j, k].
func matmul32(a, b *Node) *Node { return einsum32(a, b, "hnij", "hnjk", "hnik") }
