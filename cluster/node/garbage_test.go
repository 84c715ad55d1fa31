package node

import (
	"context"
	"runtime"
	"runtime/debug"
	"testing"
	"time"
)

func TestGarbageIsCollectedWithoutGOGC(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	runtime.GC()
	runtime.AddCleanup(new([2 * slowGarbage]byte), func(collected context.CancelFunc) { collected() }, cancel)
	collectEverySecond(ctx)
	if ctx.Err() != context.Canceled {
		t.Errorf("%d bytes of garbage were not collected", allocatedSinceCollection())
	}
}
