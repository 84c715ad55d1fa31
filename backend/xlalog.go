//go:build cgo && linux && (amd64 || arm64)

package backend

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"carillon/backend/nvidia"
)

// xlaLog keeps the errors that XLA logs, because the error that XLA returns often omits the cause. For example, if
// cuBLAS runs out of memory, XLA returns only "Failed to initialize BLASLT support". XLA also logs errors that it
// recovers from, so the log is shown only when a call fails.
type xlaLog struct {
	printsErrors atomic.Bool // the user has asked for XLA's log

	mu     sync.Mutex
	errors []loggedError // the latest errors, without duplicates
}

type loggedError struct {
	message string
	time    time.Time
}

// These constants limit the logged messages that are added to an error. Older ones are unlikely to be its cause.
const (
	maxLoggedErrors = 3
	maxLogAge       = 30 * time.Second
)

// errorLine matches an error in the format of Abseil's logging, and captures the first line of its message.
var errorLine = regexp.MustCompile(`^E\d{4} [^\]\n]*\] (.*)`)

// record keeps a log message if it is an error, and reports whether it is. The message may have several lines.
func (l *xlaLog) record(text []byte, now time.Time) bool {
	match := errorLine.FindSubmatch(text)
	if match == nil {
		return false
	}
	message := string(match[1])

	l.mu.Lock()
	defer l.mu.Unlock()

	l.errors = slices.DeleteFunc(l.errors, func(e loggedError) bool { return e.message == message })
	l.errors = append(l.errors, loggedError{message: message, time: now})
	l.errors = l.errors[max(0, len(l.errors)-maxLoggedErrors):]
	return true
}

// take returns the recent messages, and empties the log.
func (l *xlaLog) take() (messages []string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, e := range l.errors {
		if time.Since(e.time) < maxLogAge {
			messages = append(messages, e.message)
		}
	}
	l.errors = nil
	return messages
}

// explain appends XLA's recent log messages to a plugin's error, and empties the log. It adds advice for known errors.
func (l *xlaLog) explain(err error) error {
	isKnown := func(message string) bool { return strings.Contains(err.Error(), message) }

	if messages := slices.DeleteFunc(l.take(), isKnown); len(messages) > 0 {
		err = fmt.Errorf("%w (XLA has logged: %s)", err, strings.Join(messages, "; "))
	}
	return nvidia.WithFix(err)
}
