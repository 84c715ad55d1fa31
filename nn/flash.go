package nn

import (
	"fmt"
	"slices"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/internal/flash"
)

// flashState records whether a graph should use flash attention, and whether it can.
type flashState struct {
	on       bool        // whether UseFlashAttention was called
	asked    bool        // whether the graph has a decoder-only model's self-attention
	calls    []FlashCall // those that it would make, each once
	obstacle string      // why flash attention cannot be used, or ""
}

// UseFlashAttention makes SelfAttention use flash attention where it can.
func (p Params) UseFlashAttention() Params {
	p.b.flash.on = true
	return p
}

// FlashObstacle says why the graph so far cannot use flash attention, or returns "".
func (p Params) FlashObstacle() string {
	if !p.b.flash.asked {
		return "it is only for decoder-only models, such as GPT-2 and Llama"
	}
	return p.b.flash.obstacle
}

// FlashCall has what decides the kernel of a call of flash attention: the dimension of its heads, and its sliding window or 0.
type FlashCall struct{ Width, Window int }

// FlashCalls returns the different calls that flash attention would make in the graph so far.
func (p Params) FlashCalls() []FlashCall { return p.b.flash.calls }

// checkFlash records whether a self-attention with heads of the given width could use flash attention.
func (p Params) checkFlash(sc Scores, width int) {
	if !sc.Causal || sc.Bias != nil {
		return
	}

	state := &p.b.flash
	state.asked = true

	if call := (FlashCall{Width: width, Window: sc.Window}); !slices.Contains(state.calls, call) {
		state.calls = append(state.calls, call)
	}

	switch {
	case p.b.added != nil:
		state.obstacle = "it takes no extra keys, which method prefix adds"
	case sc.Cap != 0:
		state.obstacle = "it cannot cap the scores, as this model does"
	case flash.KernelFor(width, sc.Window) == 0:
		state.obstacle = fmt.Sprintf("the model's heads are %d wide, and it takes multiples of 8 up to %d, or %d",
			width, flash.UsualWidth, flash.WideWidth)
	}
}

// usesFlash reports whether self-attention is flash attention. It is not during generation.
func (p Params) usesFlash() bool {
	isGenerating := p.b.cache != nil
	return p.b.flash.on && p.FlashObstacle() == "" && !isGenerating
}

// flash returns flash attention for rows with the given lengths, which may be nil.
func (sc Scores) flash(q, k, v, lengths *Node) *Node {
	return flash.Attention(q, k, v, lengths, flash.Options{Scale: sc.Scale, Window: sc.Window})
}
