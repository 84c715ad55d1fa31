package backend

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"carillon/model/backend/nvidia"
)

// xlaLog keeps the errors that XLA logs. Often only the log has the cause: if cuBLAS finds no memory, XLA returns
// "Failed to initialize BLASLT support". XLA also logs errors that it recovers from, so they are shown only with a failure.
type xlaLog struct {
	out          io.Writer // gets everything else
	printsErrors atomic.Bool

	mu     sync.Mutex
	errors []string // the latest messages, each once
}

// maxLoggedErrors is how many messages an xlaLog keeps.
const maxLoggedErrors = 3

// loggedError matches an error in the format of Abseil's logging, and captures the first line of its message.
var loggedError = regexp.MustCompile(`^E\d{4} [^\]\n]*\] (.*)`)

// Write takes a whole message, which may have several lines.
func (l *xlaLog) Write(text []byte) (int, error) {
	match := loggedError.FindSubmatch(text)
	if match == nil {
		return l.out.Write(text)
	}
	l.keep(string(match[1]))

	if l.printsErrors.Load() {
		return l.out.Write(text)
	}
	return len(text), nil
}

func (l *xlaLog) keep(message string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if !slices.Contains(l.errors, message) {
		l.errors = append(l.errors, message)
	}
	l.errors = l.errors[max(0, len(l.errors)-maxLoggedErrors):]
}

// take returns the kept messages, and forgets them.
func (l *xlaLog) take() []string {
	l.mu.Lock()
	defer l.mu.Unlock()

	messages := l.errors
	l.errors = nil
	return messages
}

// explain returns an error of a plugin with the errors that XLA has logged since the last one, and with the fix if one is known.
func (l *xlaLog) explain(err error) error {
	isKnown := func(message string) bool { return strings.Contains(err.Error(), message) }

	if messages := slices.DeleteFunc(l.take(), isKnown); len(messages) > 0 {
		err = fmt.Errorf("%w (XLA has logged: %s)", err, strings.Join(messages, "; "))
	}
	return nvidia.WithFix(err)
}
