package train

import (
	"context"
	"sync"
)

// signal tells waiting goroutines that something has changed. The parts of a Trainer share one, because a condition
// may depend on several of them. It is safe for concurrent use, and the zero value is ready.
type signal struct {
	mu      sync.Mutex
	changed chan struct{} // nil while nobody waits
}

// wake lets every await check its condition again.
func (s *signal) wake() {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// next returns a channel that the next wake closes. Call it before checking a condition, so that a change right
// after the check is not missed.
func (s *signal) next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	return s.changed
}

// await waits until ready returns true, or ctx ends.
func (s *signal) await(ctx context.Context, ready func() bool) error {
	for {
		changed := s.next()
		if ready() {
			return nil
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
