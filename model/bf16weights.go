package model

import (
	"sync"

	"github.com/gomlx/compute/dtypes/bfloat16"

	"carillon/model/precision"
)

// bf16Weights is the host's bfloat16 copy of the trainable parameters. The sessions of all devices share it, so a pack is
// converted once after each update, when the first device needs it.
type bf16Weights struct {
	mu    sync.Mutex
	flat  []bfloat16.BFloat16 // nil until a pack needs it
	fresh map[[2]int]bool     // the starts and sizes of the packs that are converted
}

// invalidate notes that the float32 parameters have changed.
func (h *bf16Weights) invalidate() {
	h.mu.Lock()
	defer h.mu.Unlock()
	clear(h.fresh)
}

// of returns a pack of the flat vector in bfloat16.
func (h *bf16Weights) of(p pack, flat []float32) []bfloat16.BFloat16 {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.flat == nil {
		h.flat, h.fresh = make([]bfloat16.BFloat16, len(flat)), map[[2]int]bool{}
	}
	half := h.flat[p.from:][:p.size()]
	if key := [2]int{p.from, p.size()}; !h.fresh[key] {
		precision.ToBFloat16(half, p.of(flat, 0))
		h.fresh[key] = true
	}
	return half
}
