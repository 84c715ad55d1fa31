package job

import (
	"context"
	"errors"
	"net/url"
	"slices"
	"syscall"
)

// InputError says that a recipe, data or a model is wrong or missing. The same call will fail again until the user
// changes them. Its text names the file, the place and what would be right.
type InputError struct{ Err error }

func (e *InputError) Error() string { return e.Err.Error() }
func (e *InputError) Unwrap() error { return e.Err }

// BadInput marks an error that came from reading the user's input. It leaves nil alone, and also failures that are
// not the input's fault: a cancelled context, the network, a full disk.
func BadInput(err error) error {
	_, isNetwork := errors.AsType[*url.Error](err)
	_, isMarked := errors.AsType[*InputError](err)
	others := []error{context.Canceled, context.DeadlineExceeded, syscall.ENOSPC, syscall.EIO}
	if err == nil || isMarked || isNetwork || slices.ContainsFunc(others, func(other error) bool { return errors.Is(err, other) }) {
		return err
	}
	return &InputError{Err: err}
}
