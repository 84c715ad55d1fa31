package offload

import (
	"cmp"
	"maps"
	"math"
	"slices"
)

// placed describes the address range that a buffer occupies on the device.
type placed struct {
	start, end int64 // addresses; the end includes any padding that the allocator may have added
	cost       int64 // cost of evicting the buffer, in bytes to copy
	fixed      bool  // whether the buffer must stay on the device
}

// cheapestWindow uses a sliding window to find the adjacent buffers all[from:to] that are cheapest to evict, and
// whose eviction frees a block of the given size. ok is false if there are none. The slice must be sorted by
// address, and must begin and end with a fixed sentinel that marks the boundary of the memory pool.
//
// Evicting by age alone would leave small holes between the remaining buffers, and free a large block only when
// nearly all are gone (Zhang et al., 2023, https://arxiv.org/abs/2311.00591, section 3).
func cheapestWindow(all []placed, bytes int64) (from, to int, ok bool) {
	bestCost := int64(math.MaxInt64)
	var cost int64 // total cost of all[left:right]

	left := 1
	for right := 1; right < len(all); right++ {
		// Evicting all[left:right] frees everything between its two neighbors. Shrink the window while that is enough.
		for left <= right && all[right].start-all[left-1].end >= bytes {
			if cost < bestCost {
				bestCost = cost
				from = left
				to = right
				ok = true
			}
			cost -= all[left].cost
			left++
		}

		// Extend the window by all[right]. If that buffer cannot be evicted, start a new, empty window after it.
		cost += all[right].cost
		if all[right].fixed {
			left = right + 1
			cost = 0
		}
	}
	return from, to, ok
}

// evictionCost returns the bytes that evicting the buffer causes to be copied: a later upload, and a download if
// the host has no copy.
func (b *buffer) evictionCost() int64 {
	copies := int64(1)
	if b.host == nil {
		copies++
	}
	if b.role == working {
		// Count the copies twice, because the buffer is needed soon, and the device would stall on its upload.
		copies *= 2
	}
	return copies * b.size()
}

// evictWindow frees a block by evicting the cheapest run of neighboring buffers whose role is at most upTo. It does
// nothing if there is no such run. d.mu is held.
func (d *Device) evictWindow(block int64, upTo role) error {
	buffers := slices.SortedFunc(maps.Keys(d.resident), func(a, b *buffer) int { return cmp.Compare(a.address, b.address) })
	stats := d.allocatorStats()

	// Add a sentinel at each end of the allocator's pool. This assumes one preallocated region that starts at the
	// lowest address seen so far. A pool that grows on demand has several regions, so the eviction may fail to free
	// the block. That is harmless, because makeRoom then evicts more buffers.
	all := []placed{{start: d.firstAddress, end: d.firstAddress, fixed: true}}
	for _, b := range buffers {
		all = append(all, placed{
			start: b.address,
			end:   b.address + b.size() + InternalFragmentation(b.size()) + alignment,
			cost:  b.evictionCost(),
			fixed: b.pins > 0 || b.role > upTo,
		})
	}
	all = append(all, placed{start: d.firstAddress + stats.InUse + stats.Free, fixed: true})

	from, to, ok := cheapestWindow(all, block)
	if !ok {
		return nil
	}

	// from and to are indices into the slice all, which starts with a sentinel. Subtract 1 to index buffers.
	for _, b := range buffers[from-1 : to-1] {
		if err := d.evict(b); err != nil {
			return err
		}
	}

	d.awaitBlock(block, shortWait)
	return nil
}
