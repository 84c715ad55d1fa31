package testtool

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
)

// Bubble is synctest.Test: it runs a test in virtual time.
//
// Under the race detector the program has one thread meanwhile. All timers of a bubble share one context of the
// detector, which crashes if two threads fire timers at once (https://go.dev/issue/78156). It finds races on one thread,
// too, because it looks for accesses that nothing orders.
func Bubble(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if Raced {
		bubbles.add(1)
		defer bubbles.add(-1)
	}
	synctest.Test(t, test)
}

var bubbles bubbleCount

// bubbleCount counts the bubbles of parallel tests.
type bubbleCount struct {
	mu      sync.Mutex
	n       int
	threads int // before the first
}

func (c *bubbleCount) add(delta int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.n == 0 {
		c.threads = runtime.GOMAXPROCS(1)
	}
	if c.n += delta; c.n == 0 {
		runtime.GOMAXPROCS(c.threads)
	}
}
