package node

import (
	"context"
	"runtime"
	"runtime/metrics"
	"time"

	"carillon/checkpoint"
)

// A node collects garbage often, to save memory. Collections are cheap, because most of the heap is large vectors
// without pointers.
const (
	maxGarbage  = 256 << 20 // bytes of garbage at which GOGC starts a collection
	slowGarbage = 32 << 20  // bytes of garbage at which collectEverySecond starts one
)

// GCPercent returns the GOGC of a node with the given number of trainable parameters. It is maxGarbage as a
// percentage of the training state's size, clamped to between 1 and 10.
func GCPercent(trainable int) int {
	return int(max(1, min(10, 100*maxGarbage/checkpoint.StateSize(trainable))))
}

// collectEverySecond checks the heap every second until ctx ends, and forces a collection above slowGarbage. GOGC
// alone is too coarse: its minimum of 1 % allows a gigabyte of garbage with 8 billion parameters.
func collectEverySecond(ctx context.Context) {
	tick := time.Tick(time.Second)
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}

		if allocatedSinceCollection() > slowGarbage {
			runtime.GC()
		}
	}
}

// allocatedSinceCollection returns by how many bytes the heap has grown since the last garbage collection.
func allocatedSinceCollection() int64 {
	heap := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/heap/live:bytes"}}
	metrics.Read(heap)

	allocated := int64(heap[0].Value.Uint64())
	live := int64(heap[1].Value.Uint64())
	return allocated - live
}
