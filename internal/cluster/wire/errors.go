package wire

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"
)

// errorList joins errors in one line.
type errorList []error

func (l errorList) Error() string {
	texts := make([]string, len(l))
	for i, err := range l {
		texts[i] = err.Error()
	}
	return strings.Join(texts, "; ")
}

func (l errorList) Unwrap() []error { return l }

// joinErrors joins the errors that are not nil; it returns nil if there are none.
func joinErrors(errs []error) error {
	l := slices.DeleteFunc(slices.Clone(errs), func(err error) bool { return err == nil })
	if len(l) == 0 {
		return nil
	}
	return errorList(l)
}

// withCause adds the reason why ctx ended to an error that follows from it.
func withCause(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}

	// On a busy machine, a connection may time out a moment before ctx notices its own deadline.
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= 0 {
		<-ctx.Done()
	}

	if ctx.Err() == nil || errors.Is(err, context.Cause(ctx)) {
		return err
	}
	return fmt.Errorf("%w: %w", err, context.Cause(ctx))
}

// dialError returns the reason for a failed connection, which nats.go hides if the
// connection was refused.
func dialError(err error) error {
	if errors.Is(err, nats.ErrNoServers) {
		return syscall.ECONNREFUSED
	}
	return err
}
