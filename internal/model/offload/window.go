package offload

import (
	"cmp"
	"maps"
	"math"
	"slices"
)

// placed is a buffer on the device, for the search of a window.
type placed struct {
	start, end int64 // addresses; end includes what the allocator may have added
	cost       int64 // of evicting it
	fixed      bool  // it may not be evicted
}

// cheapestWindow returns the neighbors all[from:to] whose eviction frees a block of that many bytes at the least cost. all is sorted
// by address, and its first and last element are fixed. ok is false if there is no such window.
//
// Evicting by age alone would free holes between the buffers that stay, and a block only when nearly all have gone (Zhang et al.,
// 2023, https://arxiv.org/abs/2311.00591, section 3).
func cheapestWindow(all []placed, bytes int64) (from, to int, ok bool) {
	least := int64(math.MaxInt64)
	var cost int64 // of all[left:right]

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
	if b.role == working { // it is needed soon, so the device would wait for its upload
		copies *= 2
	}
	return copies * b.size()
}

// evictWindow evicts the cheapest neighboring buffers up to a role that make way for a block, if there are any. d.mu is held.
func (d *Device) evictWindow(block int64, upTo role) error {
	buffers := slices.SortedFunc(maps.Keys(d.resident), func(a, b *buffer) int { return cmp.Compare(a.address, b.address) })
	stats := d.allocatorStats()

	// A preallocated pool starts at its first buffer ever. In one that grows, the ends and the gaps between its regions are wrong,
	// and the caller goes on evicting.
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
