// Package timeslice lets long computations take turns. A scheduler puts a Turn into a context, and a computation calls Yield
// wherever it can be interrupted. If the context has no Turn, these functions never wait for one.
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
	// Reserve waits until the computation may hold memory of its own, such as a KV cache. It may at its start.
	Reserve(ctx context.Context) error
	// Unreserve says that the computation holds no such memory.
	Unreserve()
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

// Reserve calls Turn.Reserve. A computation needs it only after Follow.
func Reserve(ctx context.Context) error {
	if t, ok := ctx.Value(key{}).(Turn); ok {
		return t.Reserve(ctx)
	}
	return nil
}

// Follow is Block for a computation that has handed its memory to a batch, which another one runs.
func Follow(ctx context.Context, wait func()) {
	if t, ok := ctx.Value(key{}).(Turn); ok {
		t.Unreserve()
	}
	Block(ctx, wait)
}

// Block calls wait, a blocking operation, and releases the turn meanwhile so that other computations can run.
func Block(ctx context.Context, wait func()) {
	if t, ok := ctx.Value(key{}).(Turn); ok {
		t.Release()
		defer t.Acquire()
	}
	wait()
}
