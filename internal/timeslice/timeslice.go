// Package timeslice lets long computations take turns. A scheduler puts a Turn into a context, and a computation calls Yield
// wherever it can be interrupted. If the context has no Turn, Yield and Block never wait for one.
package timeslice

import "context"

// Turn is a computation's handle on the scheduler. Like a lock, it is held while the computation runs.
type Turn interface {
	// IsOver reports whether the time slice has ended.
	IsOver() bool
	// Release lets other computations run.
	Release()
	// Acquire waits until the other computations have had their time slices.
	Acquire()
	// Share says that the computation has joined a batch, which limits its memory from now on.
	Share()
}

type key struct{}

// With returns a context for a computation that has a turn.
func With(ctx context.Context, t Turn) context.Context {
	return context.WithValue(ctx, key{}, t)
}

// Yield lets other computations run if the time slice has ended, and returns the context's error.
func Yield(ctx context.Context) error {
	if t, ok := ctx.Value(key{}).(Turn); ok && t.IsOver() {
		t.Release()
		t.Acquire()
	}
	return ctx.Err()
}

// Block is for a computation that has joined a batch. It releases the turn while wait blocks, so that other computations can run.
func Block(ctx context.Context, wait func()) {
	if t, ok := ctx.Value(key{}).(Turn); ok {
		t.Share()
		t.Release()
		defer t.Acquire()
	}
	wait()
}
