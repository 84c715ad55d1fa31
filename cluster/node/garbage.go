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
	maxGarbage  = 256 << 20 // bytes at which GOGC starts the collector
	slowGarbage = 32 << 20  // bytes at which collectEverySecond does
)

// GCPercent returns the GOGC of a node with the given number of trainable parameters.
func GCPercent(trainable int) int {
	return int(max(1, min(10, 100*maxGarbage/checkpoint.StateSize(trainable))))
}

// collectEverySecond collects the garbage that GOGC leaves, until ctx ends. GOGC cannot be less than 1 %, which is a gigabyte
// for 8 billion parameters.
func collectEverySecond(ctx context.Context) {
	for tick := time.Tick(time.Second); ; {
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

// allocatedSinceCollection returns by how many bytes the heap's objects exceed those that the last collection kept.
func allocatedSinceCollection() int64 {
	heap := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/heap/live:bytes"}}
	metrics.Read(heap)
	return int64(heap[0].Value.Uint64()) - int64(heap[1].Value.Uint64())
}
