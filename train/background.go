package train

import (
	"context"
	"sync"
)

// background runs one task at a time beside the trainer's goroutine.
type background struct {
	cancel  context.CancelCauseFunc
	running sync.WaitGroup
	err     error // of the task; read it after running.Wait
}

// newBackground returns a context for the tasks and for the work beside them. It ends when either fails.
func newBackground(ctx context.Context) (context.Context, *background) {
	ctx, cancel := context.WithCancelCause(ctx)
	return ctx, &background{cancel: cancel}
}

// start starts a task. The one before must have been waited for.
func (b *background) start(task func() error) {
	b.running.Go(func() {
		if b.err = task(); b.err != nil {
			b.cancel(b.err)
		}
	})
}

// wait waits for the task, if there is one. beside is the error of the work beside it. It returns a fatal error of
// either, or else any.
func (b *background) wait(beside error) error {
	if beside != nil {
		b.cancel(beside)
	}
	b.running.Wait()
	if beside == nil || isFatal(b.err) && !isFatal(beside) {
		return b.err
	}
	return beside
}

// stop ends the task, and waits for it.
func (b *background) stop() { _ = b.wait(errDone) }
