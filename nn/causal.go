package nn

import (
	"errors"
	"fmt"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/internal/flash"
)

// flashState records whether a graph should use flash attention, and whether it can.
type flashState struct {
	on       bool   // whether UseFlashAttention was called
	asked    bool   // whether the graph has a causal self-attention
	obstacle string // why flash attention cannot be used, or ""
}

// maxFlashWidth is the largest head dimension that cuDNN's flash attention supports on every GPU on which it runs.
const maxFlashWidth = 128

// UseFlashAttention makes CausalAttention use flash attention where it can. Rows must then be padded on the right.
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

// CausalAttention is a decoder's self-attention [B, H, T, hd] for q [B, H, T, hd], and the k and v [B, KV, T, hd] of
// the same tokens. The queries also attend to the keys in the KV cache, and to those of prefix tuning.
//
// It uses flash attention if that is enabled and supported, except during generation and for rows that are longer
// than the sliding window. Otherwise long rows get blockwise attention, and short rows get dense attention.
func CausalAttention(p Params, s Sequence, q, k, v *Node, sc Scores) *Node {
	k, v = SelfCache(p, k, v)
	t := q.Shape().Dim(2)

	// The window is measured within the row, so it would hide the prefix from the examples after the first.
	if s.Packed && p.b.added != nil && sc.Window > 0 {
		panic(errors.New("method prefix cannot pack the examples of a model with sliding-window attention; " +
			"set padding_free and sample_packing to false"))
	}

	state := &p.b.flash
	state.asked = true
	if state.obstacle == "" {
		state.obstacle = flashObstacle(p, s, sc, q.Shape().Dim(3))
	}

	isGenerating := p.b.cache != nil
	fitsWindow := sc.Window == 0 || t <= sc.Window
	if state.on && state.obstacle == "" && !isGenerating && fitsWindow {
		// No padding mask is needed, because the padding comes after all tokens.
		return flash.Attention(q, k, v, sc.Scale)
	}

	if s.isLong() {
		return newBlockwise(s, k, sc, causalMasking).apply(q, k, v)
	}
	return sc.attention(q, k, v, causalMask(p, s, t, k.Shape().Dim(2), sc.Window))
}

func flashObstacle(p Params, s Sequence, sc Scores, width int) string {
	switch {
	case s.Packed:
		return "it takes no mask, which sample_packing and padding_free need"
	case p.b.added != nil:
		return "it takes no extra keys, which method prefix adds"
	case sc.Cap != 0:
		return "it cannot cap the scores, as this model does"
	case width%8 != 0 || width > maxFlashWidth:
		return fmt.Sprintf("the model's heads are %d wide, and it takes multiples of 8 up to %d", width, maxFlashWidth)
	}
	return ""
}
