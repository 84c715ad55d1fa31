package train

import (
	"context"
	"time"
)

// wake lets every await check its condition again. t.mu is held.
func (t *Trainer) wake() {
	close(t.changed)
	t.changed = make(chan struct{})
}

// locked changes what t.mu guards.
func (t *Trainer) locked(change func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change()
}

// await waits until ready returns true, or ctx ends. It calls ready with t.mu held.
func (t *Trainer) await(ctx context.Context, ready func() bool) error {
	for {
		t.mu.Lock()
		ok, changed := ready(), t.changed
		t.mu.Unlock()
		if ok {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// changedChan returns a channel that is closed at the next change.
func (t *Trainer) changedChan() chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.changed
}

// sleep waits for some time, or until ctx ends or changed is closed. changed may be nil.
func sleep(ctx context.Context, d time.Duration, changed chan struct{}) {
	select {
	case <-time.After(d):
	case <-changed:
	case <-ctx.Done():
	}
}
