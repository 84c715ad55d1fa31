package testtool

import (
	"testing"
	"time"
)

// Until calls ok until it returns true. It fails the test after two minutes, and then says what it
// waited for. A test that needs real sockets or processes waits with it; any other can run in a
// Bubble, where time is virtual.
func Until(t testing.TB, what string, ok func() bool) {
	t.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	limit := time.After(2 * time.Minute)
	for !ok() {
		select {
		case <-tick.C:
		case <-limit:
			t.Fatalf("timeout after two minutes: want %s", what)
		}
	}
}
