package nn

import (
	"slices"

	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"
)

// Layers describes a stack of blocks of equal shape that follow each other.
type Layers struct {
	First, Count     int // index of the first block in the full model, and the number of blocks
	KVHeads, HeadDim int // shape of the keys and values; 0 if a method cannot add a prefix to them
}

// Blocks applies a stack of transformer blocks to x [B, T, d], and returns the last block's output. The callback
// builds one block, given its index in the stack and its inputs: the hidden states, followed by the shared nodes.
//
// Each block may be compiled as a separate program. So the callback may capture only nodes that are computed from
// the batch alone. A node that depends on parameters outside the block must be passed in shared.
func Blocks(p Params, s Layers, block func(layer int, in []*Node) *Node, x *Node, shared ...*Node) *Node {
	in := append([]*Node{x}, shared...)
	if m, ok := p.b.method.(KeysValues); ok && s.KVHeads > 0 {
		in = append(in, m.KeysValues(p, s))
	}

	p.b.stacks = append(p.b.stacks, s)
	if p.b.unit != nil {
		return p.b.unit.enterStack(p, s, block, in)
	}

	stack := p.b.at.Stack
	for layer := range s.Count {
		p.b.at = Unit{Stack: stack, Layer: layer}
		in[0] = p.enterBlock(s, layer, block, in)
	}
	p.b.at = Unit{Stack: stack + 1, Layer: Between}
	return in[0]
}

// enterBlock builds one block. With prefix tuning, the last input holds the prefixes of the whole stack. enterBlock
// removes that input, and keeps this block's part of it for withPrefix.
func (p Params) enterBlock(s Layers, layer int, block func(int, []*Node) *Node, in []*Node) *Node {
	p.b.layer = s.First + layer
	p.b.added = nil
	if _, ok := p.b.method.(KeysValues); ok && s.KVHeads > 0 {
		last := len(in) - 1
		p.b.added = p.addedKeysValues(s, layer, in[last])
		in = in[:last]
	}
	return block(layer, slices.Clone(in))
}

// addedKeysValues returns the keys and values [1, N, KVHeads, HeadDim] that prefix tuning adds to one block.
// prefixes [2·Layers, N·KVHeads·HeadDim] holds them for the whole stack.
func (p Params) addedKeysValues(s Layers, layer int, prefixes *Node) []*Node {
	first := MulScalar(p.layerNode(layer), int32(2))
	pair := Concatenate([]*Node{Reshape(first, 1), Reshape(AddScalar(first, int32(1)), 1)}, 0)
	rows := Embedding(prefixes, pair)
	return unbind(Reshape(rows, 1, 2, -1, s.KVHeads, s.HeadDim))
}

// OfLayer returns all[layer], for a tensor that is passed to every block of a stack and holds one element for each.
// The index is not compiled in as a constant, so the blocks can still share one program.
func (p Params) OfLayer(layer int, all *Node) *Node {
	at := p.layerNode(layer)
	dims := all.Shape().Dimensions

	forward := func(all *Node) []*Node {
		return []*Node{Squeeze(Embedding(all, Reshape(at, 1)), 0)}
	}
	backward := func(_, dy []*Node) *Node {
		isOwn := Equal(indices(p.b.graph, 0, dims...), at)
		return masked(isOwn, BroadcastToDims(ExpandDims(dy[0], 0), dims...))
	}
	return customGradient(all, forward, backward)[0]
}

// layerNode returns the index of a block in its stack, as an int32 scalar. If the block is compiled separately, the
// index is an input instead of a constant, so that all blocks of the same shape can share one program.
func (p Params) layerNode(layer int) *Node {
	if p.b.unit == nil {
		return Const(p.b.graph, int32(layer))
	}
	return ConvertDType(element(p.b.unit.Number, 0), dtypes.Int32)
}

// Layer returns the number of the block that is being built, counted through the full model.
func (p Params) Layer() int { return p.b.layer }

// Stacks returns the stacks of the graph so far.
func (p Params) Stacks() []Layers { return p.b.stacks }
