package guess

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"carillon/data/schema"
	"carillon/job"
)

// Undecided is the error for records that can be read in several ways.
type Undecided struct {
	Why      string
	Columns  []*Column
	Readings []job.Dataset // the alternatives to offer, each with only the settings that the user must add
}

// maxReadings is the maximum number of alternatives that an Undecided lists.
const maxReadings = 12

func (t *table) undecided(why string, readings ...job.Dataset) error {
	return &Undecided{Why: why, Columns: t.columns, Readings: readings[:min(len(readings), maxReadings)]}
}

// withWorkingReadings tries out each alternative that an *Undecided would offer to the user, and drops those that
// cannot parse a single record. It returns other errors unchanged.
func (t *table) withWorkingReadings(d job.Dataset, err error) error {
	u, ok := errors.AsType[*Undecided](err)
	if !ok {
		return err
	}

	var working []job.Dataset
	for _, reading := range u.Readings {
		working = append(working, t.try(d, reading)...)
	}
	if working == nil {
		return fmt.Errorf("%s:\n%s", u.Why, Table(u.Columns))
	}
	return t.undecided(u.Why, working...)
}

// try tests one alternative, given as settings to add to d. It returns that alternative if a tenth of the records can
// then be parsed, and nil otherwise. If the alternative leaves the input column ambiguous, try extends it with each
// possible input, and returns the extended alternatives that work.
func (t *table) try(d, reading job.Dataset) (working []job.Dataset) {
	completed, _, err := t.completeLike(withKeys(d, reading))
	if u, ok := errors.AsType[*Undecided](err); ok && reading.Input == nil {
		for _, next := range u.Readings {
			if next.Input != nil {
				working = append(working, t.try(d, withKeys(reading, next))...)
			}
		}
		return working
	}
	if err != nil {
		return nil
	}

	s, err := schema.New(completed, t.records)
	if err != nil {
		return nil
	}

	parsed := 0
	for _, r := range t.records {
		if _, err := s.Example(r); err == nil {
			parsed++
		}
		if 10*parsed >= len(t.records) {
			return []job.Dataset{reading}
		}
	}
	return nil
}

// withKeys returns d with its type, input and output overridden by the values in reading, where these are set.
func withKeys(d, reading job.Dataset) job.Dataset {
	d.Type = cmp.Or(reading.Type, d.Type)
	d.Output = cmp.Or(reading.Output, d.Output)
	if reading.Input != nil {
		d.Input = reading.Input
	}
	return d
}

func (u *Undecided) Error() string {
	lines := []string{u.Why + ":", Table(u.Columns), "choose one of these in the dataset's keys:"}
	for _, d := range u.Readings {
		var keys []string
		for _, key := range Keys(d) {
			keys = append(keys, fmt.Sprintf("%s: %s", key[0], key[1]))
		}
		lines = append(lines, "  "+strings.Join(keys, "; "))
	}
	return strings.Join(lines, "\n")
}

// Keys returns the type, the input and the output of a dataset, as pairs of key and value, without those that are unset.
func Keys(d job.Dataset) [][2]string {
	all := [][2]string{{"type", d.Type}, {"input", strings.Join(d.Input, ",")}, {"output", d.Output}}
	return slices.DeleteFunc(all, func(key [2]string) bool { return key[1] == "" })
}
