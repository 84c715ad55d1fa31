package wire

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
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

// withCause appends context.Cause(ctx) to err if ctx has ended, because that is the likely reason for err.
func withCause(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}

	// On a busy machine, a connection may time out just before ctx's timer fires. Wait for it, so that the cause is set.
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= 0 {
		<-ctx.Done()
	}

	if ctx.Err() == nil || errors.Is(err, context.Cause(ctx)) {
		return err
	}
	return fmt.Errorf("%w: %w", err, context.Cause(ctx))
}
