package testtool

import (
	"context"
	"flag"
	"os/exec"
	"testing"
	"time"
)

// This file puts timeouts on the waits of tests with real sockets or processes. The timeout of `go test` is no
// substitute: it runs no cleanup, so it leaves processes behind, and it hides the other tests' results. Tests without
// sockets or processes can run in a Bubble, where time is virtual and a deadlock is reported at once.

// started approximates the start of the test binary, from which `go test -timeout` counts.
var started = time.Now()

// cleanupTime is reserved for cleanup functions: every wait ends this long before `go test` would time out.
const cleanupTime = 15 * time.Second

// Limit returns the timeout for a single wait in a test. It is half of `go test -timeout`, so five minutes by
// default, and shrinks as that deadline approaches. If `go test` has no timeout, Limit is an hour.
func Limit(t testing.TB) time.Duration {
	timeout := flag.Lookup("test.timeout").Value.(flag.Getter).Get().(time.Duration)

	// Benchmarks have no timeout.
	if _, isTest := t.(*testing.T); !isTest || timeout <= 0 {
		return time.Hour
	}

	remaining := timeout - time.Since(started) - cleanupTime
	return min(timeout/2, max(remaining, time.Second))
}

// Until calls ok until it returns true. It fails the test after two minutes, and then says what it waited for.
func Until(t testing.TB, what string, ok func() bool) {
	t.Helper()
	Poll(t, 5*time.Millisecond, 2*time.Minute, what, ok)
}

// Poll calls ok at an interval until it returns true. It fails the test after timeout, or after Limit if that is less.
func Poll(t testing.TB, interval, timeout time.Duration, what string, ok func() bool) {
	t.Helper()

	timeout = min(timeout, Limit(t))
	tick := time.Tick(interval)
	over := time.After(timeout)
	for !ok() {
		select {
		case <-tick:
		case <-over:
			t.Fatalf("timeout after %v: want %s", timeout, what)
		}
	}
}

// Receive returns the next value of a channel, or fails the test after Limit. Call it from the test's goroutine.
func Receive[T any](t testing.TB, c <-chan T) (value T) {
	t.Helper()

	limit := Limit(t)
	select {
	case value = <-c:
	case <-time.After(limit):
		t.Fatalf("timeout after %v: nothing was received", limit)
	}
	return value
}

// Context returns a context that ends with the test, or after Limit.
func Context(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), Limit(t))
	t.Cleanup(cancel)
	return ctx
}

// Command returns a command whose process is killed after Limit, or at the end of the test. That also ends Wait
// and the reading of its output. Command may be called from a cleanup function.
func Command(t testing.TB, name string, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(context.Background(), Limit(t))
	cmd := exec.CommandContext(ctx, name, args...)

	// Wait also waits for the process's output to be closed. A child process can inherit the output and keep it open
	// after its parent was killed, so without WaitDelay, Wait could block forever.
	cmd.WaitDelay = 10 * time.Second

	t.Cleanup(func() {
		// Cancelling the context kills the process too, but from another goroutine. The test binary could exit before
		// that goroutine runs and leave the process behind, so kill it here.
		if cmd.Process != nil {
			_ = cmd.Process.Kill()
		}
		cancel()
	})
	return cmd
}
