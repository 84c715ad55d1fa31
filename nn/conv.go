package nn

import . "github.com/gomlx/gomlx/core/graph"

// CausalConv applies the causal depthwise convolution of module p to x [B, T, d]. Its weight is [d, 1, kernelSize].
// A token never reads padding, or another text. The convolution is written as a sum of
// shifted products, because XLA's convolution adds in an order that depends on the processor.
func CausalConv(p Params, s Sequence, x *Node, kernelSize int, std float64) *Node {
	d := x.Shape().Dim(2)
	weights := unbind(Reshape(p.Weight("weight", Normal(std), d, 1, kernelSize), d, kernelSize))
	if !s.isShared() {
		return convolve(p.b.cache, s, x, weights)
	}

	// In a list, shared tokens do not lie before the rest of each text.
	return MergeHeads(s.throughSlots(func(_ int, c slots) *Node {
		rows := MergeHeads(c.context(SplitHeads(x, 1)))
		return SplitHeads(convolve(nil, c.rows, rows, weights), 1)
	}))
}

// convolve is CausalConv for texts whose tokens follow each other. weights has a vector [d] for each place of the kernel.
func convolve(cache *KVCache, s Sequence, x *Node, weights []*Node) *Node {
	t := x.Shape().Dim(1)
	kernelSize := len(weights)

	padded := PadZeros(x, 1, kernelSize-1, 0)
	switch {
	case cache.stepping():
		padded = Concatenate([]*Node{cache.Recurrent[convInputs], x}, 1)
		cache.Recurrent[convInputs] = SliceAxis(padded, 1, AxisRange(1))
	case cache != nil:
		// This is the prefill. The first generation step will need the inputs of each prompt's last kernelSize-1
		// tokens, so save them. Prompts are padded on the right, so these tokens are at a different place in each row.
		var last []*Node
		for i := 1; i < kernelSize; i++ {
			last = append(last, pickRows(padded, AddScalar(s.Last, int32(i))))
		}
		cache.Recurrent = []*Node{Stack(last, 1)}
	}

	// Start with the current token's term, and add that of each earlier token. A term is dropped if that token's number
	// in the mask differs from the current token's, because it is then padding or part of another text.
	y := MulVector(x, weights[kernelSize-1])
	for i := range kernelSize - 1 {
		earlier := SliceAxis(padded, 1, AxisRange(i, i+t))
		if s.Mask != nil {
			segments := SliceAxis(PadZeros(s.Mask, 1, kernelSize-1, 0), 1, AxisRange(i, i+t))
			earlier = masked(ExpandDims(Equal(segments, s.Mask), -1), earlier)
		}
		y = Add(y, MulVector(earlier, weights[i]))
	}
	return y
}
