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

	"carillon/internal/model/nvidia"
)

// xlaLog keeps the errors that XLA logs. Often only the log has the cause: if cuBLAS finds no memory, XLA returns
// "Failed to initialize BLASLT support". XLA also logs errors that it recovers from, so they are shown only with a failure.
type xlaLog struct {
	printsErrors atomic.Bool // the user has asked for XLA's log

	mu     sync.Mutex
	errors []loggedError // the latest, each message once
}

type loggedError struct {
	message string
	time    time.Time
}

// An error comes with the last few messages, unless they are too old to be its cause.
const (
	maxLoggedErrors = 3
	maxLogAge       = 30 * time.Second
)

// errorLine matches an error in the format of Abseil's logging, and captures the first line of its message.
var errorLine = regexp.MustCompile(`^E\d{4} [^\]\n]*\] (.*)`)

// record takes a whole message, which may have several lines, and reports whether it is an error.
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

// take returns the recent messages, and forgets all.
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

// explain returns an error of a plugin with the errors that XLA has logged since the last one, and with the fix if one is known.
func (l *xlaLog) explain(err error) error {
	isKnown := func(message string) bool { return strings.Contains(err.Error(), message) }

	if messages := slices.DeleteFunc(l.take(), isKnown); len(messages) > 0 {
		err = fmt.Errorf("%w (XLA has logged: %s)", err, strings.Join(messages, "; "))
	}
	return nvidia.WithFix(err)
}
