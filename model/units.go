package model

import "carillon/nn"

// units describes the order in which the units of a model run: the layers before a stack of transformer blocks, then
// each of its blocks, and so on for each stack, and finally the head.
type units struct {
	stacks           []nn.Layers // the stacks of blocks
	isEncoderDecoder bool        // whether the stacks are an encoder and a decoder
	lowest           nn.Unit     // the first unit with trainable parameters
}

func newUnits(stacks []nn.Layers, isEncoderDecoder bool, buckets []bucket) units {
	us := units{stacks: stacks, isEncoderDecoder: isEncoderDecoder, lowest: nn.Unit{Stack: len(stacks), Layer: nn.Between}}
	if len(buckets) > 0 {
		us.lowest = buckets[0].unit
	}
	return us
}

// stacksOf returns the stacks of blocks that a kind of pass runs, and the index of the first. For example, a
// generation step of an encoder-decoder model runs only the decoder.
func (us units) stacksOf(kind programKind) (first int, stacks []nn.Layers) {
	switch {
	case kind == headLogits || kind == headDrift:
		return len(us.stacks), nil
	case kind == tokenEmbeddings:
		return 0, nil
	case us.isEncoderDecoder && kind == stepLogits:
		return 1, us.stacks[1:]
	}
	return 0, us.stacks
}

// last returns the unit after the last block of a pass.
func (us units) last(kind programKind) nn.Unit {
	first, stacks := us.stacksOf(kind)
	return nn.Unit{Stack: first + len(stacks), Layer: nn.Between}
}

// after returns the unit that runs after u. u must not be the last unit.
func (us units) after(u nn.Unit) nn.Unit {
	if u.Layer+1 < us.stacks[u.Stack].Count {
		return nn.Unit{Stack: u.Stack, Layer: u.Layer + 1}
	}
	return nn.Unit{Stack: u.Stack + 1, Layer: nn.Between}
}

// wanted returns how many of a unit's n inputs need a gradient, counted from the first input. An input needs one only
// if a trainable parameter comes before it. As an exception, a block always computes the gradient of its first input,
// the hidden states, so that all blocks of a stack can share one program.
func (us units) wanted(u nn.Unit, n int) int {
	isBlock := u.Layer != nn.Between
	stackStart := nn.Unit{Stack: u.Stack, Layer: nn.Between}

	switch {
	case !isBlock && !runsBefore(us.lowest, u):
		return 0
	case isBlock && runsBefore(stackStart, us.lowest):
		return 1
	}
	return n
}

// runsBefore reports whether unit a comes before unit b in the forward pass.
func runsBefore(a, b nn.Unit) bool { return compareUnits(a, b) < 0 }
