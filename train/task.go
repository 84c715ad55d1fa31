package train

import (
	"fmt"
	"sync"
)

// Task is what a node does besides steps, for people. It is safe for concurrent use; the zero value is no task.
type Task struct {
	mu          sync.Mutex // guards the fields below
	what        string
	done, total int64
}

// Begin begins a task of so many units, such as bytes. Call end when it is over.
func (t *Task) Begin(what string, done, total int64) (end func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.what, t.done, t.total = what, done, total
	return func() { t.Begin("", 0, 0) }
}

// Add counts units that are done.
func (t *Task) Add(n int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.done += n
}

// String returns a text such as "evaluating: 40 %", or "" if there is no task.
func (t *Task) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return TaskText(t.what, t.done, t.total)
}

// TaskText is the text of a Task with these values.
func TaskText(what string, done, total int64) string {
	if total == 0 {
		return what
	}
	return fmt.Sprintf("%s: %d %%", what, 100*min(done, total)/total)
}
