package records

import (
	"errors"
	"fmt"
)

// The limits of one record bound the memory that it takes. docs/reference/datasets.md lists them.
const (
	maxNesting = 100     // levels of lists and objects, counting the record itself
	maxColumns = 100_000 // fields at the top level
)

// maxRecord limits the bytes of a record or a line. Only tests change it.
var maxRecord = 256 << 20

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

// limiter charges each record of a file to the budget, and turns one that exceeds a limit into an *Error. Readers check the limits
// themselves only where they would otherwise allocate too much.
type limiter struct {
	rowReader
	file *File
}

func (l limiter) next() (Record, error) {
	r, err := l.rowReader.next()
	if _, isBadRecord := errors.AsType[*Error](err); err != nil && !isBadRecord {
		return r, err
	}

	size := sizeOfRecord(r)
	if err := l.file.budget.spend(max(size.bytes, minRecordSize)); err != nil {
		return Record{}, fmt.Errorf("%s: %w", l.file.Name, err)
	}

	if exceeded := checkRecord(r, size); exceeded != nil {
		return Record{File: l.file}, &Error{From: r.From, Err: exceeded}
	}
	return r, err
}

func checkRecord(r Record, size recordSize) error {
	switch {
	case size.bytes > int64(maxRecord):
		return tooLong("record")
	case size.values > maxValues:
		return tooManyValues("record")
	}
	return checkColumns(len(r.Fields))
}
