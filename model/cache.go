package model

import (
	"fmt"
	"slices"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/families"
	"carillon/model/backend"
	"carillon/nn"
)

// stepInputs is how many numbers a generation step takes for each row: the token, its
// position, and the row of the last step whose text it extends.
const stepInputs = 3

// row returns input i of a generation step (see stepInputs) for all rows, as int32 [B].
func (in runNodes) row(i int) *Node { return Squeeze(Slice(in.step, AxisElem(i)), 0) }

// useCache makes a block read and write its KV cache. It returns nil for programs without a cache.
//
// cached holds the tensors that the previous step returned: the keys and values of self-attention followed by
// those of cross-attention, or the state of a recurrent block.
func (in runNodes) useCache(p nn.Params, key programKey, cached []*Node, recurrent bool) *nn.KVCache {
	if key.kind != firstLogits && key.kind != stepLogits && key.kind != keysValues {
		return nil
	}

	cache := &nn.KVCache{}
	p.WithCache(cache)
	if len(cached) == 0 {
		return cache
	}

	// Only these tensors differ between the beams of a prompt, so only they are reordered with the beams.
	own := slices.Clone(cached[:min(2, len(cached))])
	if key.beams > 1 {
		for i := range own {
			own[i] = Gather(own[i], ExpandDims(in.row(2), -1))
		}
	}

	if recurrent {
		cache.Recurrent = own
		cache.Slot = in.row(1)
		return cache
	}

	cache.SelfAttention = own
	cache.CrossAttention = cached[2:]
	cache.Slot = AddScalar(in.row(1), int32(cached[0].Shape().Dim(2)-key.slots))
	return cache
}

// isRecurrent reports whether a block has a state instead of keys and values.
func (m *Model) isRecurrent(layer int) bool {
	all := m.arch.Describe().Recurrent
	return all != nil && layer != nn.Between && all[layer]
}

// cacheNodes returns the keys and values that a block's program outputs. A prefill repeats them for
// each beam, and pads them to key.slots tokens.
func cacheNodes(key programKey, cache *nn.KVCache) (all []*Node) {
	switch {
	case cache == nil:
		return nil
	case key.kind == stepLogits || key.kind == keysValues:
		return slices.Concat(cache.SelfAttention, cache.Recurrent)
	}

	for _, x := range cache.SelfAttention {
		all = append(all, repeatRows(nn.PadZeros(x, 2, 0, key.slots-key.outputLen()), key.beams))
	}
	for _, x := range slices.Concat(cache.CrossAttention, cache.Recurrent) {
		all = append(all, repeatRows(x, key.beams))
	}
	return all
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
	token := ExpandDims(in.row(0), 1)
	position := ExpandDims(in.row(1), 1)
	if t.hasDecoder {
		return arch.(families.EncoderDecoder).Decode(p, token, nil, nn.Sequence{Mask: in.mask})
	}

	s := nn.Sequence{X: arch.Embed(p, token), Tokens: token, Positions: position, Mask: OnesLike(token)}
	s = nn.ChangeInputs(p, s)

	// The cache already holds the method's virtual tokens.
	virtual := s.X.Shape().Dim(1) - 1
	s.X = Slice(s.X, AxisRange(), AxisRange(virtual))
	s.Positions = Slice(s.Positions, AxisRange(), AxisRange(virtual))
	s.Mask = nil
	return arch.Hidden(p, s)
}

// growCache pads the KV cache of self-attention to the next doubledLength, if the newest tokens do not fit.
func (b *textBatch) growCache() error {
	needed := int(slices.Max(b.positions)) + 1
	if needed <= b.slots {
		return nil

	}
	added := b.session.doubledLength(needed) - b.slots
	for layer, block := range b.cache {
		if b.session.model.isRecurrent(layer) {
			continue
		}

		grown, err := b.session.model.programs.Run(fmt.Sprint("grow cache by ", added), block[:2], func(_ *Graph, in []*Node) []*Node {
			return []*Node{nn.PadZeros(in[0], 2, 0, added), nn.PadZeros(in[1], 2, 0, added)}
		})
		if err != nil {
			return oneLine{error: err}
		}

		err = backend.Free(block[:2]...)
		copy(block, grown)
		if err != nil {
			return err
		}
	}

	b.slots += added
	return nil
}
