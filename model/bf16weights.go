package model

import (
	"sync"

	"github.com/gomlx/compute/dtypes/bfloat16"

	"carillon/model/precision"
)

// bf16Weights is the host's bfloat16 copy of the trainable parameters, from which the devices get their weights. The
// sessions of all devices share it, so that each value is converted only once. It is updated in one of two ways:
//   - Session.Upload marks it as out of date. Each pack (the parameters in one device buffer) is then converted when
//     the first device needs it.
//   - The function from Session.Converter converts a range right away, after the optimizer has updated that range.
type bf16Weights struct {
	mu    sync.Mutex
	flat  []bfloat16.BFloat16 // allocated on first use
	fresh map[[2]int]bool     // the packs that are up to date, by offset and size
}

// invalidate notes that the float32 parameters have changed.
func (h *bf16Weights) invalidate() {
	h.mu.Lock()
	defer h.mu.Unlock()

	clear(h.fresh)
}

// memory returns the bfloat16 vector, and allocates it with the given size on first use.
func (h *bf16Weights) memory(size int) []bfloat16.BFloat16 {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.flat == nil {
		h.flat = make([]bfloat16.BFloat16, size)
		h.fresh = map[[2]int]bool{}
	}
	return h.flat
}

// values returns the values of a pack in bfloat16. It converts them from flat if they are out of date.
func (h *bf16Weights) values(p pack, flat []float32) []bfloat16.BFloat16 {
	half := h.memory(len(flat))[p.from:][:p.size()]

	h.mu.Lock()
	defer h.mu.Unlock()

	if key := [2]int{p.from, p.size()}; !h.fresh[key] {
		precision.ToBFloat16(half, p.slice(flat, 0))
		h.fresh[key] = true
	}
	return half
}
