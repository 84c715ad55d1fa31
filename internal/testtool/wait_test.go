package testtool

import (
	"flag"
	"os/exec"
	"testing"
	"time"
)

// fatalCounter counts failures instead of ending the test.
type fatalCounter struct {
	testing.TB
	failures int
}

func (f *fatalCounter) Fatalf(string, ...any) { f.failures++ }

func TestReceiveGivesUp(t *testing.T) {
	Bubble(t, func(t *testing.T) {
		counter := &fatalCounter{TB: t}
		c := make(chan int, 1)
		c <- 7
		if first, second := Receive(counter, c), Receive(counter, c); first != 7 || second != 0 || counter.failures != 1 {
			t.Errorf("got %d and %d with %d failures, want 7, and then a failure", first, second, counter.failures)
		}
	})
}

func TestCommandIsKilled(t *testing.T) {
	var left *exec.Cmd
	t.Run("at the end of its test", func(t *testing.T) {
		left = Command(t, "sleep", "60")
		if err := left.Start(); err != nil {
			t.Fatal(err)
		}
	})
	if err := left.Wait(); err == nil {
		t.Error("it has outlived its test")
	}

	timeout := flag.Lookup("test.timeout").Value
	defer timeout.Set(timeout.String())
	if err := timeout.Set((100 * time.Millisecond).String()); err != nil {
		t.Fatal(err)
	}
	if err := Command(t, "sleep", "60").Run(); err == nil {
		t.Error("it has outlived its limit")
	}
}
