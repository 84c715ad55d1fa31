package testtool

import (
	"runtime"
	"sync"
	"testing"
	"time"
)

// With synctest.Test and two threads, the race detector crashes here within a second.
func TestBubbleFiresTimersFromManyGoroutines(t *testing.T) {
	threads := runtime.GOMAXPROCS(0)
	Bubble(t, func(*testing.T) {
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				for range 10_000 {
					<-time.After(0)
					time.AfterFunc(0, func() {})
				}
			})
		}
		wg.Wait()
	})

	if now := runtime.GOMAXPROCS(0); now != threads {
		t.Errorf("%d threads after the bubble, want %d", now, threads)
	}
}
