package job

import (
	"context"
	"errors"
	"net/url"
	"slices"
	"strings"
	"syscall"
)

// InputError says that a recipe, data or a model is wrong or missing. The same call will fail again until the user
// changes them. Its message names the file, the position and what was expected.
type InputError struct{ Err error }

func (e *InputError) Error() string { return e.Err.Error() }
func (e *InputError) Unwrap() error { return e.Err }

// BadInput wraps an error from reading the user's input in an *InputError. It returns err unchanged if err is
// nil, is already wrapped, or is not the input's fault.
func BadInput(err error) error {
	if err == nil {
		return nil
	}

	_, isMarked := errors.AsType[*InputError](err)
	if isMarked || isEnvironmentError(err) {
		return err
	}
	return &InputError{Err: err}
}

// isEnvironmentError reports whether err was caused by the network, a context that ended, or the disk.
func isEnvironmentError(err error) bool {
	if _, isNetwork := errors.AsType[*url.Error](err); isNetwork {
		return true
	}

	causes := []error{context.Canceled, context.DeadlineExceeded, syscall.ENOSPC, syscall.EIO}
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

// Fixable is an error that a change of the recipe fixes.
type Fixable struct {
	Err     error
	Changes []string // alternative fixes, in the syntax of Recipe.With: "on_bad_row=skip"
}

func (e *Fixable) Error() string { return e.Err.Error() }
func (e *Fixable) Unwrap() error { return e.Err }

// firstDataset is the provisional prefix of a suggested change to a dataset, as in "datasets.0.output=x". The code
// that finds an error does not know which of the recipe's datasets it is reading. Its caller does, and corrects the
// prefix with InDataset.
const firstDataset = "datasets.0."

// FixableInDataset wraps err in a *Fixable that suggests the change "datasets.0.KEY=VALUE" for each value.
func FixableInDataset(err error, key string, values ...string) error {
	const maxChanges = 12

	e := &Fixable{Err: err}
	for _, value := range values[:min(len(values), maxChanges)] {
		e.Changes = append(e.Changes, Change(firstDataset+key, value))
	}
	return e
}

// QuotedNull is the value of a change that sets a key to the text null. Without the quotes, the change unsets the key.
const QuotedNull = `"null"`

// Change returns the change, in the syntax of Recipe.With, that sets a key of type text.
func Change(key, text string) string { return key + "=" + ChangeText(text) }

// ChangeText returns the value of such a change. Text needs no quotes there, even if YAML would read it as something else.
func ChangeText(text string) string {
	if text == "null" {
		return QuotedNull
	}
	return text
}

// InDataset redirects the suggested changes of a *Fixable in err's chain to the named dataset. For
// "test_datasets[1]", the change "datasets.0.output=x" becomes "test_datasets.1.output=x". It modifies and returns err.
func InDataset(dataset string, err error) error {
	e, ok := errors.AsType[*Fixable](err)
	if !ok {
		return err
	}

	for i, change := range e.Changes {
		if rest, ok := strings.CutPrefix(change, firstDataset); ok {
			e.Changes[i] = KeyInDataset(dataset, rest)
		}
	}
	return err
}

// KeyInDataset returns a key of one dataset as a change names it: "test_datasets.1.output" for "test_datasets[1]" and "output".
func KeyInDataset(dataset, key string) string {
	return strings.NewReplacer("[", ".", "]", ".").Replace(dataset) + key
}

// NotFixable removes the suggested changes of a *Fixable in err's chain, and returns err. Use it for errors in a
// file that is not one of the recipe's datasets, where changing the settings of those datasets would not help.
func NotFixable(err error) error {
	if e, ok := errors.AsType[*Fixable](err); ok {
		e.Changes = nil
	}
	return err
}
