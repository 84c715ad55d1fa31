package offload

import (
	"fmt"
	"math"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/gomlx/compute"
)

// Allocator is XLA's BFC allocator for a GPU. A Device asks it only for what it has, because a failed allocation is costly: the
// allocator waits for ten seconds before it refuses, and XLA never frees what it had allocated for that program so far.
type Allocator interface {
	Stats() AllocatorStats
	// Address returns where a buffer of the backend starts.
	Address(compute.Buffer) int64
	// Launched returns a channel with a buffer of one, which receives a value when a program has allocated its memory.
	Launched() <-chan struct{}
}

// AllocatorStats are the state of an allocator, in bytes.
type AllocatorStats struct {
	InUse, Free  int64
	LargestBlock int64 // the largest allocation that would succeed now
}

// Unlimited are the stats of an allocator that refuses nothing, or does not tell.
var Unlimited = AllocatorStats{Free: math.MaxInt64, LargestBlock: math.MaxInt64}

// The BFC allocator rounds an allocation up to the alignment. It hands out a whole free block if what would remain is smaller than
// both the allocation and maxInternalFragmentation (tsl::BFCAllocator::FindChunkPtr). Both are in bytes.
const (
	alignment                = 256
	maxInternalFragmentation = 128 << 20
)

// InternalFragmentation returns the most bytes that the allocator may add to an allocation, beyond its alignment.
func InternalFragmentation(allocation int64) int64 { return min(allocation, maxInternalFragmentation) }

// blockFor returns the size of a free block in which some allocations succeed in any order.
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

// hasBlock reports whether that many contiguous bytes are free.
func (d *Device) hasBlock(bytes int64) bool { return d.allocatorStats().LargestBlock >= bytes }

// checkFree returns an error if allocations with a sum and a largest one, in bytes, are certain to fail.
func (d *Device) checkFree(sum, largest int64) error {
	s := d.allocatorStats()
	if sum <= s.Free && largest <= s.LargestBlock {
		return nil
	}

	format := func(bytes int64) string { return humanize.Bytes(uint64(bytes)) }
	return fmt.Errorf("out of memory: %s more are needed, %s of them in one block; %s are free, and the largest free block has %s",
		format(sum), format(largest), format(s.Free), format(s.LargestBlock))
}

// compact evicts all buffers, also a program's inputs, which may lie anywhere. It then waits until a block of that many bytes is free,
// or the device is empty. d.running is held, too.
func (d *Device) compact(bytes int64) error {
	d.settle()
	for b := range d.resident {
		if err := d.evict(b); err != nil {
			return err
		}
	}
	d.stats.Compactions++

	d.awaitBlock(bytes, longWait)
	return nil
}

// The longest waits for XLA to free evicted buffers: if more can be evicted instead, and if not.
const (
	shortWait = 20 * time.Millisecond
	longWait  = 5 * time.Second
)

// awaitBlock waits until a block of that many bytes is free, or the device is empty. XLA frees a buffer only when another thread
// has seen the end of the last copy or program that used it.
func (d *Device) awaitBlock(bytes int64, timeout time.Duration) {
	deadline := time.Now().Add(timeout)
	for !d.hasBlock(bytes) && d.allocatorStats().InUse > 0 && time.Now().Before(deadline) {
		time.Sleep(100 * time.Microsecond)
	}
}
