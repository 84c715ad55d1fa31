package model

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/gomlx/gomlx/support/exceptions"

	"carillon/internal/bounded"
)

// configError describes an error in the JSON of a config.json without naming Go types. The caller adds the
// directory.
func configError(err error) error {
	const path = "config.json"

	var typeError *json.UnmarshalTypeError
	switch {
	case !errors.As(err, &typeError):
		return fmt.Errorf("%s: %w", path, err)
	case typeError.Field == "":
		return fmt.Errorf("%s: a JSON %s, expected an object", path, typeError.Value)
	}
	return fmt.Errorf("%s: %s is a JSON %s, expected %s", path, typeError.Field, typeError.Value, bounded.DescribeJSONType(typeError.Type))
}

// try calls fn, and returns a panic as an error. GoMLX panics when it fails to build or run a graph.
func try(fn func() error) (err error) {
	thrown := exceptions.Try(func() { err = fn() })
	switch thrown := thrown.(type) {
	case nil:
		return err
	case error:
		return oneLine{error: thrown}
	default:
		return errors.New(fmt.Sprint(thrown))
	}
}

// oneLine hides the stack trace that GoMLX prints with its errors.
type oneLine struct{ error }

func (e oneLine) Unwrap() error { return e.error }
