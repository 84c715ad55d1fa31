package records

import (
	"errors"
	"fmt"
)

// The limits of one record. With maxRecord, they bound the memory that it takes. docs/reference/datasets.md lists them.
const (
	maxNesting = 100     // levels of lists and objects, counting the record itself
	maxColumns = 100_000 // fields at the top level
)

// maxValues limits the values in a record at all levels. A parsed value takes about 40 bytes, however short its text is. Only tests
// change it.
var maxValues = 10_000_000

// errLimit is in the chain of every error about a limit of a record.
var errLimit = errors.New("the limit")

// errTooDeep is the error for more than maxNesting levels.
var errTooDeep = fmt.Errorf("lists and objects are nested more than %d deep, %w", maxNesting, errLimit)

// tooLong returns the error for something with more than maxRecord bytes. what is a noun, such as "line".
func tooLong(what string) error {
	return fmt.Errorf("the %s is longer than %d MiB, %w", what, maxRecord>>20, errLimit)
}

// tooManyValues returns the error for something with more than maxValues values. what is a noun, such as "row".
func tooManyValues(what string) error {
	return fmt.Errorf("the %s has more than %d values, %w", what, maxValues, errLimit)
}

// checkColumns returns an error if n columns are too many.
func checkColumns(n int) error {
	if n > maxColumns {
		return fmt.Errorf("there are more than %d columns, %w", maxColumns, errLimit)
	}
	return nil
}
