package model

import (
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/families"
	"carillon/nn"
)

// stepInputs is how many numbers a generation step takes for each row: the token, its
// position, and the row of the last step whose text it extends.
const stepInputs = 3

// row returns one of a generation step's numbers, int32 [B].
func (in runNodes) row(i int) *Node { return Squeeze(Slice(in.step, AxisElem(i)), 0) }

// useCache makes a block read and write its KV cache, if there is one. cached are the tensors that
// the step before has returned: keys and values of self-attention, then of cross-attention.
func (in runNodes) useCache(p nn.Params, key programKey, cached []*Node) *nn.KVCache {
	if key.kind != firstLogits && key.kind != stepLogits && key.kind != keysValues {
		return nil
	}
	cache := &nn.KVCache{}
	p.WithCache(cache)
	if len(cached) > 0 {
		cache.SelfAttention, cache.CrossAttention = cached[:2:2], cached[2:]
		if key.beams > 1 {
			cache.SelfAttention = []*Node{Gather(cached[0], ExpandDims(in.row(2), -1)), Gather(cached[1], ExpandDims(in.row(2), -1))}
		}
		cache.Slot = AddScalar(in.row(1), int32(cached[0].Shape().Dim(2)-key.slots))
	}
	return cache
}

// cacheNodes returns the keys and values that a block's program outputs. A prefill repeats them for
// each beam, and pads them to key.slots tokens.
func cacheNodes(key programKey, cache *nn.KVCache) (all []*Node) {
	switch {
	case cache == nil:
		return nil
	case key.kind == stepLogits || key.kind == keysValues:
		return cache.SelfAttention
	}
	for _, x := range cache.SelfAttention {
		virtual := x.Shape().Dim(2) - key.outputLen()
		all = append(all, repeatRows(padSlots(x, key.slots+virtual), key.beams))
	}
	for _, x := range cache.CrossAttention {
		all = append(all, repeatRows(x, key.beams))
	}
	return all
}

// padSlots pads x [B, KV, T, hd] with zeros to [B, KV, n, hd].
func padSlots(x *Node, n int) *Node {
	dims := x.Shape().Clone().Dimensions
	if dims[2] == n {
		return x
	}
	dims[2] = n - dims[2]
	return Concatenate([]*Node{x, Zeros(x.Graph(), shapes.Make(x.DType(), dims...))}, 2)
}

// repeatRows repeats each row of x n times.
func repeatRows(x *Node, n int) *Node {
	if n == 1 {
		return x
	}
	dims := x.Shape().Clone().Dimensions
	wide := append([]int{dims[0], n}, dims[1:]...)
	x = BroadcastToDims(ExpandDims(x, 1), wide...)
	dims[0] *= n
	return Reshape(x, dims...)
}

// stepHidden returns the hidden states [B, 1, d] of a generation step's tokens.
func (t task) stepHidden(arch families.Architecture, p nn.Params, in runNodes) *Node {
	token, position := ExpandDims(in.row(0), 1), ExpandDims(in.row(1), 1)
	if t.hasDecoder {
		return arch.(families.EncoderDecoder).Decode(p, token, nil, nn.Sequence{Mask: in.mask})
	}
	s := nn.Sequence{X: arch.Embed(p, token), Positions: position, Mask: OnesLike(token)}
	s = nn.ChangeInputs(p, s)
	// The cache already holds the method's virtual tokens.
	virtual := s.X.Shape().Dim(1) - 1
	s.X = Slice(s.X, AxisRange(), AxisRange(virtual))
	s.Positions, s.Mask = Slice(s.Positions, AxisRange(), AxisRange(virtual)), nil
	return arch.Hidden(p, s)
}
