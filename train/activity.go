package train

import (
	"fmt"
	"sync"
)

// Activity describes, for display, what a node is doing besides training steps. It is safe for concurrent use.
// The zero value means no activity.
type Activity struct {
	mu          sync.Mutex // guards the fields below
	what        string
	done, total int64
}

// Begin starts an activity, and returns the function that ends it. done and total give its initial progress in any
// unit, such as bytes.
func (a *Activity) Begin(what string, done, total int64) (end func()) {
	a.mu.Lock()
	defer a.mu.Unlock()

	a.what = what
	a.done = done
	a.total = total

	return func() { a.Begin("", 0, 0) }
}

// Add records that n more units are done.
func (a *Activity) Add(n int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.done += n
}

// String returns a text such as "evaluating: 40 %", or "" if there is no activity.
func (a *Activity) String() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return ActivityText(a.what, a.done, a.total)
}

// ActivityText formats an activity and its progress. If total is 0, the text has no percentage.
func ActivityText(what string, done, total int64) string {
	if total == 0 {
		return what
	}
	return fmt.Sprintf("%s: %d %%", what, 100*min(done, total)/total)
}
