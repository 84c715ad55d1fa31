package nn

import (
	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"
)

// KVCache holds a block's keys and values of earlier tokens during generation, so that no token
// is computed twice.
type KVCache struct {
	// Slot (int32 [B]) is the index in SelfAttention of each row's new token. It is nil during
	// prefill, when the block sets SelfAttention and CrossAttention.
	Slot *Node
	// SelfAttention has the keys, then the values [B, KV, slots, hd], without those that a
	// method adds.
	SelfAttention []*Node
	// CrossAttention has the keys, then the values [B, H, S, hd] of the encoder's output.
	CrossAttention []*Node
	// Recurrent is what a block without attention keeps instead, whatever the length of the text: the last inputs of its
	// CausalConv, and then the state of its DeltaRule, if it has one.
	Recurrent []*Node
}

// WithCache makes the graph's attention read and update the cache k.
func (p Params) WithCache(k *KVCache) { p.b.cache = k }

// CrossCache returns the keys and values [B, H, S, hd] of a block's cross-attention: from the
// cache, or else from compute.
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

// stepping reports whether the graph is that of a generation step. c may be nil.
func (c *KVCache) stepping() bool { return c != nil && c.Slot != nil }

// update adds the keys and values k and v [B, KV, T, hd] of new tokens. It returns them during
// prefill, and later all cached ones.
func (c *KVCache) update(k, v *Node) (keys, values *Node) {
	if c.Slot != nil {
		k = c.write(c.SelfAttention[0], k)
		v = c.write(c.SelfAttention[1], v)
	}
	c.SelfAttention = []*Node{k, v}
	return k, v
}

// write puts x [B, KV, 1, hd] into the new tokens' slots of all [B, KV, slots, hd].
func (c *KVCache) write(all, x *Node) *Node {
	g := all.Graph()
	dims := all.Shape().Dimensions

	// The Go backend cannot update a slice, so it selects the slots with a mask.
	if !g.Backend().Capabilities().Operations[compute.OpTypeDynamicUpdateSlice] {
		at := BroadcastToDims(Reshape(c.Slot, dims[0], 1, 1, 1), dims...)
		return Where(Equal(Iota(g, shapes.Make(dtypes.Int32, dims...), 2), at), BroadcastToDims(x, dims...), all)
	}

	zero := Const(g, int32(0))
	for row := range dims[0] {
		all = DynamicUpdateSlice(all, Slice(x, AxisElem(row)), []*Node{Const(g, int32(row)), zero, element(c.Slot, row), zero})
	}
	return all
}
