package offload

import (
	"fmt"
	"math"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/gomlx/compute"
)

// Allocator shows the state of XLA's memory allocator for a GPU, the BFC (best fit with coalescing) allocator.
// A Device uses it to check that an allocation will succeed before making it, because a failure is costly: the
// allocator waits for ten seconds before it refuses, and XLA never frees what it had already allocated for the
// program that failed.
type Allocator interface {
	Stats() AllocatorStats
	// Address returns where a buffer of the backend starts.
	Address(compute.Buffer) int64
	// Launched returns a channel of capacity 1, which receives a value each time a program has allocated its memory.
	Launched() <-chan struct{}
}

// AllocatorStats are the state of an allocator, in bytes.
type AllocatorStats struct {
	InUse, Free  int64
	LargestBlock int64 // the largest allocation that would succeed now
}

// Unlimited stands for the stats of an allocator that has no limit, or does not report its state.
var Unlimited = AllocatorStats{Free: math.MaxInt64, LargestBlock: math.MaxInt64}

// These constants mirror tsl::BFCAllocator::FindChunkPtr, and are in bytes. The allocator rounds each request up to
// a multiple of alignment. It splits a free block only if the remainder is at least min(request,
// maxInternalFragmentation). Otherwise the request gets the whole block, and the remainder is wasted.
const (
	alignment                = 256
	maxInternalFragmentation = 128 << 20
)

// InternalFragmentation returns the maximum number of bytes that the allocator wastes on an allocation of the
// given size, not counting alignment.
func InternalFragmentation(allocation int64) int64 { return min(allocation, maxInternalFragmentation) }

// blockFor returns how large a contiguous free block must be for allocations of these sizes to succeed in any order.
// That is their aligned sum, plus a margin if there are several. Without the margin, the allocator could give one
// of them the whole block instead of splitting it, and leave nothing for the rest.
func blockFor(allocations ...int64) (bytes int64) {
	var largest int64
	var count int

	for _, size := range allocations {
		if size > 0 {
			rounded := (size + alignment - 1) / alignment * alignment
			bytes += rounded
			largest = max(largest, rounded)
			count++
		}
	}

	if count > 1 {
		bytes += InternalFragmentation(largest)
	}
	return bytes
}

// In the methods below, d.mu is held.

func (d *Device) allocatorStats() AllocatorStats {
	if d.options.Allocator == nil {
		return Unlimited
	}
	return d.options.Allocator.Stats()
}

// hasBlock reports whether the allocator has a contiguous free block of the given size.
func (d *Device) hasBlock(bytes int64) bool { return d.allocatorStats().LargestBlock >= bytes }

// checkFree returns an error if a set of allocations is certain to fail, given their total and largest size in bytes.
func (d *Device) checkFree(sum, largest int64) error {
	s := d.allocatorStats()
	if sum <= s.Free && largest <= s.LargestBlock {
		return nil
	}

	format := func(bytes int64) string { return humanize.Bytes(uint64(bytes)) }
	return fmt.Errorf("out of memory: %s more are needed, %s of them in one block; %s are free, and the largest free block has %s",
		format(sum), format(largest), format(s.Free), format(s.LargestBlock))
}

// compact defragments the device's memory by evicting all buffers but shared ones, even the inputs of a program that is about to run.
// It then waits until a block of the given size is free, or the device is empty. The caller must also hold
// d.running, so that no program is using the buffers.
func (d *Device) compact(bytes int64) error {
	d.awaitCopiesLocked()
	for b := range d.resident {
		if b.role == shared {
			continue
		}
		if err := d.evict(b); err != nil {
			return err
		}
	}
	d.stats.Compactions++

	d.awaitBlock(bytes, longWait)
	return nil
}

// These constants limit the wait for XLA to free evicted buffers.
const (
	shortWait = 20 * time.Millisecond // used if more buffers can be evicted instead
	longWait  = 5 * time.Second       // used if nothing is left to evict
)

// awaitBlock waits until a block of the given size is free, the device is empty, or the timeout has passed. The
// wait is needed after an eviction, because XLA frees buffers asynchronously: one of its threads must first see
// that the last copy or program that used the buffer has finished.
func (d *Device) awaitBlock(bytes int64, timeout time.Duration) {
	deadline := time.Now().Add(timeout)
	for !d.hasBlock(bytes) && d.allocatorStats().InUse > 0 && time.Now().Before(deadline) {
		time.Sleep(100 * time.Microsecond)
	}
}
