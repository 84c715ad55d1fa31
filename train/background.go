package train

import (
	"context"
	"sync"
)

// background runs tasks concurrently with the trainer's goroutine.
type background struct {
	cancel  context.CancelCauseFunc
	running sync.WaitGroup

	mu  sync.Mutex
	err error // the first fatal error, or else the first error
}

// newBackground returns a background without tasks, and a context for the tasks and for the caller's own work. The
// first error cancels the context.
func newBackground(ctx context.Context) (context.Context, *background) {
	ctx, cancel := context.WithCancelCause(ctx)
	return ctx, &background{cancel: cancel}
}

func (b *background) start(task func() error) {
	b.running.Go(func() { b.record(task()) })
}

// wait waits for all tasks. callerErr is the result of the caller's own work, and is treated like a task's error.
func (b *background) wait(callerErr error) error {
	b.record(callerErr)
	b.running.Wait()
	return b.err
}

// stop ends the tasks, and waits for them.
func (b *background) stop() { _ = b.wait(errDone) }

func (b *background) record(err error) {
	if err == nil {
		return
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	if b.err == nil || (isFatal(err) && !isFatal(b.err)) {
		b.err = err
	}
	b.cancel(err)
}
