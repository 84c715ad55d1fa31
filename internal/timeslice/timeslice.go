// Package timeslice lets long computations take turns. A scheduler puts a Turn into a context, and a computation calls Yield
// wherever another one may run. Without a Turn, nothing waits.
package timeslice

import "context"

// Turn is the right to compute.
type Turn interface {
	// IsOver reports whether the time slice has ended.
	IsOver() bool
	// Release lets other computations run.
	Release()
	// Acquire waits until the other computations have had their time slices.
	Acquire()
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

// Block lets other computations run until wait returns.
func Block(ctx context.Context, wait func()) {
	if t, ok := ctx.Value(key{}).(Turn); ok {
		t.Release()
		defer t.Acquire()
	}
	wait()
}
