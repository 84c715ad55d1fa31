package node

import (
	"context"
	"runtime"
	"runtime/metrics"
	"time"

	"carillon/checkpoint"
)

// Most of a node's memory is large vectors without pointers, so frequent collections cost less than the garbage would.
const (
	maxGarbage  = 256 << 20 // bytes of garbage at which GOGC starts a collection
	slowGarbage = 32 << 20  // bytes of garbage at which collectEverySecond starts one
)

// GCPercent returns the GOGC of a node with the given number of trainable parameters.
func GCPercent(trainable int) int {
	return int(max(1, min(10, 100*maxGarbage/checkpoint.StateSize(trainable))))
}

// collectEverySecond collects the garbage that GOGC leaves, until ctx ends. GOGC cannot be less than 1 %, which is a gigabyte
// for 8 billion parameters.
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
	return int64(heap[0].Value.Uint64()) - int64(heap[1].Value.Uint64())
}
