package offload

import (
	"fmt"
	"math"
	"time"

	"github.com/dustin/go-humanize"
)

// Allocator is XLA's BFC allocator for a GPU. A Device asks it only for what it has, because a failed allocation is costly: the
// allocator waits for ten seconds before it refuses, and XLA never frees what it had allocated for that program so far.
type Allocator interface {
	// Free returns the free bytes, and the largest allocation that would succeed now.
	Free() (bytes, largestBlock int64)
	// Launched returns a channel with a buffer of one, which receives a value when a program has allocated its memory.
	Launched() <-chan struct{}
}

// The BFC allocator rounds an allocation up to the alignment. It hands out a whole free block if what would remain is smaller than
// both the allocation and maxWaste (tsl::BFCAllocator::FindChunkPtr). Both are in bytes.
const (
	alignment = 256
	maxWaste  = 128 << 20
)

// Waste returns the most bytes that the allocator may add to an allocation, beyond its alignment.
func Waste(allocation int64) int64 { return min(allocation, maxWaste) }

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
		bytes += Waste(largest)
	}
	return bytes
}

// In the methods below, d.mu is held.

// hasBlock reports whether that many contiguous bytes are free.
func (d *Device) hasBlock(bytes int64) bool {
	_, largestBlock := d.free()
	return largestBlock >= bytes
}

func (d *Device) free() (bytes, largestBlock int64) {
	if d.options.Allocator == nil {
		return math.MaxInt64, math.MaxInt64
	}
	return d.options.Allocator.Free()
}

// checkFree returns an error if allocations with a sum and a largest one, in bytes, are certain to fail.
func (d *Device) checkFree(sum, largest int64) error {
	bytes, largestBlock := d.free()
	if sum <= bytes && largest <= largestBlock {
		return nil
	}
	return fmt.Errorf("out of memory: %s more are needed, %s of them in one block; %s are free, and the largest free block has %s",
		humanize.Bytes(uint64(sum)), humanize.Bytes(uint64(largest)), humanize.Bytes(uint64(bytes)), humanize.Bytes(uint64(largestBlock)))
}

// compact evicts all buffers, also a program's inputs, which may lie anywhere. It then waits until a block of that many bytes is free,
// or the largest that the device has. d.running is held, too.
func (d *Device) compact(bytes int64) error {
	for b := range d.resident {
		if err := d.evict(b); err != nil {
			return err
		}
	}
	d.stats.Compactions++

	// XLA frees a buffer only when another thread has seen the end of the last copy or program that used it.
	const patience = time.Second
	if d.largestBlock > 0 {
		bytes = min(bytes, d.largestBlock)
	}
	for deadline := time.Now().Add(patience); !d.hasBlock(bytes); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			_, d.largestBlock = d.free()
			break
		}
	}
	return nil
}
