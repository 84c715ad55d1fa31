package nn

import (
	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/job"
)

// SelfAttention returns the attention [B, H, T, hd] of each token to its own text, for q [B, H, T, hd], and the k and v
// [B, KV, T, hd] of the same tokens. The queries also attend to the keys in the KV cache, and to those of prefix tuning.
//
// It reads a list of several texts as it is, unless their slots take less work, or flash attention needs them. On a CPU, one
// kernel computes long rows.
func SelfAttention(p Params, s Sequence, q, k, v *Node, sc Scores) *Node {
	if p.b.cache != nil && !s.Encoder {
		k, v = p.b.cache.update(k, v)
	}

	p.checkFlash(sc, q.Shape().Dim(3))
	if cpu := sc.fusedKernels(q); cpu != nil {
		k, v = withPrefix(p, k, v)
		return sc.fused(cpu, s, q, k, v)
	}
	if !sc.prefersSlots(p, s) {
		return sc.inRows(p, s, q, k, v)
	}

	if !p.usesFlash() {
		return s.throughSlots(func(_ int, c slots) *Node { return sc.inRows(p, c.rows, c.queries(q), c.context(k), c.context(v)) })
	}

	// Flash attention reads and writes bfloat16, so round before the copies, which then move half the bytes.
	q = ConvertDType(q, dtypes.BFloat16)
	k = ConvertDType(k, dtypes.BFloat16)
	v = ConvertDType(v, dtypes.BFloat16)
	y := s.throughSlots(func(_ int, c slots) *Node { return sc.flash(c.queries(q), c.context(k), c.context(v), c.lengths) })
	return ConvertDType(y, dtypes.Float32)
}

// prefersSlots reports whether attention should run on the slots of a list. It changes the rounding, so it depends only on shapes.
func (sc Scores) prefersSlots(p Params, s Sequence) bool {
	switch {
	case s.Side.Slots == nil:
		return false
	case p.usesFlash():
		return true
	case s.Side.Len <= job.MaxDenseAttention:
		// Moving a short list into slots would take longer than its attention.
		return false
	}

	// Moving a token there and back takes about as long as this many scores.
	const moving = 64

	inSlots := 0
	for _, c := range s.Side.Slots {
		inSlots += c.Rows * (sc.pairs(Sequence{}, c.Len) + moving*c.Len)
	}
	return inSlots < sc.pairs(s, s.Side.Len)
}

// pairs returns how many scores each head computes for a row of t tokens.
func (sc Scores) pairs(s Sequence, t int) (n int) {
	if !sc.isBlockwise(t) {
		return t * t
	}

	for _, b := range sc.blocks(s, t, 0) {
		n += b.queries.len() * b.keys.len()
	}
	return n
}

// isBlockwise reports whether rows of t tokens get blockwise attention. If it has no masked blocks to skip, it only saves memory.
func (sc Scores) isBlockwise(t int) bool {
	const longest = 4 * job.MaxDenseAttention

	switch {
	case sc.Bias != nil:
		return false
	case sc.Causal:
		return t > job.MaxDenseAttention
	}
	return t > longest
}

// inRows computes attention within each row.
func (sc Scores) inRows(p Params, s Sequence, q, k, v *Node) *Node {
	k, v = withPrefix(p, k, v)
	t := q.Shape().Dim(2)
	spansManyWindows := sc.Window > 1 && t > 6*sc.Window

	switch {
	case !s.isPacked() && p.usesFlash():
		// No mask is needed, because the padding comes after all tokens.
		return sc.flash(q, k, v, nil)
	case !s.isPacked() && !sc.Causal && spansManyWindows:
		return sc.banded(s, q, k, v)
	case sc.isBlockwise(t):
		return newBlockwise(s, t, k.Shape().Dim(2)-t, sc).apply(q, k, v)
	}
	return sc.attention(q, k, v, sc.selfBias(p, s, t, k.Shape().Dim(2)))
}

// selfBias returns what dense attention adds to the scores of t tokens and n keys: the mask, and any relative position bias.
func (sc Scores) selfBias(p Params, s Sequence, t, n int) *Node {
	distances := selfDistances(p, s, t, n)

	var bias *Node
	switch {
	case !sc.Causal:
		bias = hideOtherTexts(s, s, n-t)
	case s.isPacked():
		query := indices(p.b.graph, 1, 1, t, 1)
		key := indices(p.b.graph, 2, 1, 1, t)
		bias = hideUnless(LogicalAnd(LessOrEqual(key, query), LessThan(query, ExpandDims(s.Ends, 1))), n-t)
	default:
		// The padding comes after all tokens, so this hides it too.
		bias = hideUnless(LessOrEqual(distances, ZerosLike(distances)), 0)
	}

	if sc.Window > 0 && n > sc.Window {
		bias = Add(bias, sc.hideFar(distances))
	}
	if sc.Bias != nil {
		bias = Add(bias, sc.Bias(distances))
	}
	return bias
}

// selfDistances returns the key's position minus the query's, int32 [B or 1, t, n], for t new tokens and n keys. The last keys are
// those of the new tokens. A distance is 0 for a token's own key, and negative for earlier keys.
func selfDistances(p Params, s Sequence, t, n int) *Node {
	g := p.b.graph

	switch c := p.b.cache; {
	case c.stepping():
		// In a generation step the keys come from the KV cache. The new token's key is not the last one: it is at
		// index c.Slot of the cache, and the slots after it are empty. Any other keys (n-slots) precede the cache.
		slots := c.SelfAttention[0].Shape().Dim(2)
		return Sub(indices(g, 2, 1, 1, n), Reshape(AddScalar(c.Slot, int32(n-slots)), -1, 1, 1))
	case s.isPacked():
		return distancesBetween(s, s, n-t)
	}
	return Sub(AddScalar(indices(g, 2, 1, t, n), int32(t-n)), indices(g, 1, 1, t, n))
}

// Attend returns the attention [B, H, Q, hd] of queries q [B, H, Q, hd] to all keys and values [B, KV, T, hd] of their texts, and to
// those of prefix tuning. The queries are only some tokens of s, as FirstTokens returns them.
func Attend(p Params, queries, s Sequence, q, k, v *Node, sc Scores) *Node {
	t := k.Shape().Dim(2)
	k, v = withPrefix(p, k, v)
	prefix := k.Shape().Dim(2) - t

	bias := hideOtherTexts(queries, s, prefix)
	if sc.Bias != nil {
		bias = Add(bias, sc.Bias(distancesBetween(queries, s, prefix)))
	}
	return sc.attention(q, k, v, bias)
}

// CrossAttention returns the attention [B, H, Td, hd] of each target's queries q to the keys and values [B, H, T, hd] of its source.
func CrossAttention(target, source Sequence, q, k, v *Node, sc Scores) *Node {
	inSlots := 0
	for i, c := range target.Side.Slots {
		inSlots += c.Rows * c.Len * source.Side.Slots[i].Len
	}

	isLong := source.Side.Len > job.MaxDenseAttention
	if target.Side.Slots == nil || !isLong || inSlots >= target.Side.Len*source.Side.Len {
		return sc.attention(q, k, v, hideOtherTexts(target, source, 0))
	}

	sources := source.slots()
	return target.throughSlots(func(i int, c slots) *Node {
		from := sources[i]
		return sc.attention(c.queries(q), from.context(k), from.context(v), hidePadding(from.rows.Mask))
	})
}
