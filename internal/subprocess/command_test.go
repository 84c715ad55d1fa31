package subprocess_test

import (
	"context"
	"errors"
	"io"
	"os"
	"testing"
	"time"

	"carillon/internal/subprocess"
	"carillon/internal/testtool"
)

func start(t *testing.T, c subprocess.Command) *subprocess.Process {
	t.Helper()
	p, err := c.Start()
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestWaitKillsTheChildWhenPollFails(t *testing.T) {
	p := start(t, subprocess.Command{Args: []string{"cat"}})

	want := errors.New("stop")
	if err := p.Wait(t.Context(), func() error { return want }); !errors.Is(err, want) {
		t.Errorf("got %v, want %v", err, want)
	}
	if !p.Killed() {
		t.Error("the child was not killed")
	}
}

func TestGuardedGroupEndsWithTheChild(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()

	p := start(t, subprocess.Command{
		Args:   []string{"sh", "-c", "sleep 600 & exit 3"},
		Stdout: w,
		Group:  subprocess.GuardedGroup,
	})
	w.Close()
	if err := p.Wait(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	if p.ExitStatus() != 3 {
		t.Errorf("exit status %d, want 3", p.ExitStatus())
	}

	// The pipe stays open for as long as the grandchild lives.
	if err := r.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(r); err != nil {
		t.Errorf("the grandchild still runs: %v", err)
	}
}

func TestWaitAbandonsAChildThatDoesNotEnd(t *testing.T) {
	// A child has not ended until its output is copied. Reading only a part of it blocks that copy.
	r, w := io.Pipe()
	p := start(t, subprocess.Command{Args: []string{"echo", "ab"}, Stdout: w, AbandonAfter: time.Millisecond})
	if _, err := r.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}

	want := errors.New("too slow")
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(want)
	if err := p.Wait(ctx, nil); !errors.Is(err, want) {
		t.Errorf("got %v, want %v", err, want)
	}

	r.Close()
	testtool.Receive(t, p.Done())
}
