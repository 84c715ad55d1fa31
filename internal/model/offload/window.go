package offload

import (
	"cmp"
	"maps"
	"math"
	"slices"
)

// placed is the address range of a resident buffer. A window is a run of neighboring buffers.
type placed struct {
	start, end int64 // addresses; end includes what the allocator may have added
	cost       int64 // cost of evicting the buffer
	fixed      bool  // whether the buffer must stay on the device
}

// cheapestWindow returns the neighbors all[from:to] whose eviction frees a block of that many bytes at the least cost. all is sorted
// by address, and its first and last element are fixed. ok is false if there is no such window.
//
// Evicting by age alone would leave small holes between the remaining buffers, and free a large block only when
// nearly all are gone (Zhang et al., 2023, https://arxiv.org/abs/2311.00591, section 3).
func cheapestWindow(all []placed, bytes int64) (from, to int, ok bool) {
	least := int64(math.MaxInt64)
	var cost int64 // total cost of all[left:right]

	left := 1
	for right := 1; right < len(all); right++ {
		for left <= right && all[right].start-all[left-1].end >= bytes {
			if cost < least {
				least = cost
				from = left
				to = right
				ok = true
			}
			cost -= all[left].cost
			left++
		}

		cost += all[right].cost
		if all[right].fixed {
			left = right + 1
			cost = 0
		}
	}
	return from, to, ok
}

// evictionCost is proportional to the bytes that are copied because a buffer is evicted.
func (b *buffer) evictionCost() int64 {
	copies := int64(1)
	if b.host == nil {
		copies++
	}
	if b.role == working {
		// The buffer is needed soon, so the device would have to wait for its upload.
		copies *= 2
	}
	return copies * b.size()
}

// evictWindow frees a block by evicting the cheapest run of neighboring buffers whose role is at most upTo. It does
// nothing if there is no such run. d.mu is held.
func (d *Device) evictWindow(block int64, upTo role) error {
	buffers := slices.SortedFunc(maps.Keys(d.resident), func(a, b *buffer) int { return cmp.Compare(a.address, b.address) })
	stats := d.allocatorStats()

	// A preallocated pool starts at the lowest address seen so far. A growing pool has several regions, so the ends
	// and gaps computed here can be wrong. The caller then goes on evicting.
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
	for _, b := range buffers[from-1 : to-1] {
		if err := d.evict(b); err != nil {
			return err
		}
	}

	d.awaitBlock(block, shortWait)
	return nil
}
