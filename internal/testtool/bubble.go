package testtool

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
)

// Bubble runs a test in virtual time, with synctest.Test.
//
// Under the race detector, it sets GOMAXPROCS to 1 while the test runs. This works around a bug in Go: all timers of
// a synctest bubble share one piece of the detector's state, and the detector crashes if two threads fire timers at
// once (https://go.dev/issue/78156). It still finds races on one thread, because it looks for missing
// synchronization, and does not need the accesses to be simultaneous.
func Bubble(t *testing.T, test func(*testing.T)) {
	t.Helper()

	if Raced {
		bubbles.add(1)
		defer bubbles.add(-1)
	}
	synctest.Test(t, test)
}

var bubbles bubbleCount

// bubbleCount counts the bubbles that parallel tests are running, and keeps GOMAXPROCS at 1 until the last one ends.
type bubbleCount struct {
	mu      sync.Mutex
	n       int
	threads int // GOMAXPROCS before the first bubble began
}

func (c *bubbleCount) add(delta int) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.n == 0 {
		c.threads = runtime.GOMAXPROCS(1)
	}
	c.n += delta
	if c.n == 0 {
		runtime.GOMAXPROCS(c.threads)
	}
}
