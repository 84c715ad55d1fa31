// Package wait has a sleep that can be interrupted.
package wait

import (
	"context"
	"time"
)

// Sleep waits for d, or until ctx ends or wake is ready. wake may be nil. It returns false if ctx has ended the wait.
func Sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	select {
	case <-time.After(d):
	case <-wake:
	case <-ctx.Done():
		return false
	}
	return true
}
