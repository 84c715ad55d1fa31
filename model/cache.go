package model

import (
	"fmt"
	"slices"

	"github.com/gomlx/compute"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/backend"
	"carillon/families"
	"carillon/nn"
)

// A generation step takes these numbers for each row of the batch.
const (
	stepToken    = iota // the newest token
	stepPosition        // the position of that token
	stepParent          // in beam search, the row of the previous step that this row continues

	stepInputs // the number of inputs
)

// stepInput returns one input of a generation step, such as stepToken, for all rows, as int32 [B].
func (in runNodes) stepInput(i int) *Node { return Squeeze(Slice(in.step, AxisElem(i)), 0) }

// tokenAxis is the axis T of cached keys and values, whose shape is [B, H, T, d].
const tokenAxis = 2

// splitCache divides a block's cache into the keys and values of self-attention, and those of cross-attention. For a
// recurrent block, self is its state.
func splitCache[T any](cached []T) (self, cross []T) {
	const keysAndValues = 2
	n := min(keysAndValues, len(cached))
	return cached[:n], cached[n:]
}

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

	// In beam search, a row may continue another row of the previous step, so it takes over that row's self-attention
	// cache or recurrent state. The cross-attention cache is the same for all beams of a prompt, so it stays as it is.
	self, cross := splitCache(cached)
	perBeam := slices.Clone(self)
	if key.beams > 1 {
		for i := range perBeam {
			perBeam[i] = Gather(perBeam[i], ExpandDims(in.stepInput(stepParent), -1))
		}
	}

	if recurrent {
		cache.Recurrent = perBeam
		cache.Slot = in.stepInput(stepPosition)
		return cache
	}

	cache.SelfAttention = perBeam
	cache.CrossAttention = cross
	virtualTokens := self[0].Shape().Dim(tokenAxis) - key.slots
	cache.Slot = AddScalar(in.stepInput(stepPosition), int32(virtualTokens))
	return cache
}

// isRecurrent reports whether a block keeps a recurrent state instead of a KV cache.
func (m *Model) isRecurrent(layer int) bool {
	all := m.arch.Describe().Recurrent
	return all != nil && layer != nn.Between && all[layer]
}

// cacheNodes returns the cache tensors that a block outputs: the keys and values of self-attention followed by those of
// cross-attention, or the state of a recurrent block.
//
// The prefill, which reads the prompts, creates the cache. It pads self-attention to the cache's capacity (key.slots
// tokens), and repeats all rows for each beam. Other programs omit cross-attention, which never changes.
func (t task) cacheNodes(key programKey, cache *nn.KVCache) (all []*Node) {
	switch {
	case cache == nil:
		return nil
	case key.kind == stepLogits || key.kind == keysValues:
		return slices.Concat(cache.SelfAttention, cache.Recurrent)
	}

	for _, x := range cache.SelfAttention {
		all = append(all, repeatRows(nn.PadZeros(x, tokenAxis, 0, key.slots-t.textOutputs(key)), key.beams))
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
	token := ExpandDims(in.stepInput(stepToken), 1)

	var s nn.Sequence
	s.Tokens = token
	if t.isEncoderDecoder {
		return arch.(families.EncoderDecoder).Decode(p, s, in.input, nil)
	}

	// The KV cache already holds the virtual tokens.
	s.X = arch.Embed(p, token)
	s.Depths = AddScalar(ExpandDims(in.stepInput(stepPosition), 1), int32(t.reading.Virtual))
	s.Positions = s.Depths
	return arch.Hidden(p, nn.ChangeInputs(p, s))
}

// growCache enlarges the KV cache of self-attention to the next power of two, if the newest tokens do not fit.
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
		if err := b.growBlock(block, added); err != nil {
			return err
		}
	}

	b.slots += added
	return nil
}

// growBlock replaces the self-attention buffers in a block's cache by copies that are longer by the given number of tokens.
func (b *textBatch) growBlock(block []compute.Buffer, added int) error {
	pad := func(_ *Graph, in []*Node) []*Node {
		keys, values := in[0], in[1]
		return []*Node{nn.PadZeros(keys, tokenAxis, 0, added), nn.PadZeros(values, tokenAxis, 0, added)}
	}

	self, _ := splitCache(block)
	grown, err := b.session.model.programs.Run(fmt.Sprint("grow cache by ", added), self, pad)
	if err != nil {
		return oneLine{error: err}
	}

	err = backend.Free(self...)
	copy(self, grown)
	return err
}
