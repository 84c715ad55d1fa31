package nn

import (
	. "github.com/gomlx/gomlx/core/graph"
)

// KVCache holds a block's keys and values of earlier tokens during generation, so that no token
// is computed twice.
type KVCache struct {
	// Slot (int32 [B]) is the position in the cache at which each row's new token is stored. It is nil during prefill,
	// when the block fills SelfAttention and CrossAttention from the whole prompt.
	Slot *Node
	// SelfAttention holds two tensors [B, KV, slots, hd]: the keys and the values. It does not include the keys and
	// values of prefix tuning.
	SelfAttention []*Node
	// CrossAttention holds two tensors [B, H, S, hd]: the keys and the values of the encoder's output.
	CrossAttention []*Node
	// Recurrent is the fixed-size cache of a block without attention. It holds the last inputs of the block's
	// CausalConv, followed by the state of its DeltaRule, if the block has one.
	Recurrent []*Node
}

// These are the indices in KVCache.Recurrent.
const (
	convInputs     = 0
	deltaRuleState = 1
)

// WithCache makes the graph's attention read and update the cache k.
func (p Params) WithCache(k *KVCache) { p.b.cache = k }

// CrossCache returns the keys and values [B, H, S, hd] of a block's cross-attention. A generation step reads them
// from the cache. Any other graph calls compute, and stores the result in the cache if there is one.
func CrossCache(p Params, compute func() (k, v *Node)) (keys, values *Node) {
	cache := p.b.cache
	if cache.stepping() {
		return cache.CrossAttention[0], cache.CrossAttention[1]
	}

	keys, values = compute()
	if cache != nil {
		cache.CrossAttention = []*Node{keys, values}
	}
	return keys, values
}

// stepping reports whether the graph decodes one new token per row, as opposed to prefill or training. c may be nil.
func (c *KVCache) stepping() bool { return c != nil && c.Slot != nil }

// update adds the keys k and values v [B, KV, T, hd] of new tokens to the cache, and returns all cached keys and
// values.
func (c *KVCache) update(k, v *Node) (keys, values *Node) {
	if c.Slot != nil {
		k = c.write(c.SelfAttention[0], k)
		v = c.write(c.SelfAttention[1], v)
	}
	c.SelfAttention = []*Node{k, v}
	return k, v
}

// write returns cached [B, KV, slots, hd] with x [B, KV, 1, hd] stored at each row's c.Slot.
func (c *KVCache) write(cached, x *Node) *Node {
	g := cached.Graph()
	dims := cached.Shape().Dimensions

	zero := Const(g, int32(0))
	for row := range dims[0] {
		cached = DynamicUpdateSlice(cached, Slice(x, AxisElem(row)), []*Node{Const(g, int32(row)), zero, element(c.Slot, row), zero})
	}
	return cached
}
