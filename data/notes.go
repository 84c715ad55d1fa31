package data

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"carillon/internal/data/guess"
	"carillon/internal/data/records"
	"carillon/internal/data/schema"
)

// Notes returns what was decided while the data was read, one sentence each: about its files, records without a
// value, and the spellings of classes.
func (r Report) Notes() (notes []string) {
	for _, s := range r.Sources {
		notes = append(notes, s.Notes...)
	}
	if text := r.spellingsNote(); text != "" {
		notes = append(notes, text)
	}
	return notes
}

// Notes returns the Report's notes.
func (c *Corpus) Notes() []string { return c.report.Notes() }

// incomplete returns the number of records that are left out because a value is missing, and that of all records.
func (r Report) incomplete() (n, all int) {
	for _, s := range r.Sources {
		n += len(s.Incomplete)
		all += len(s.Incomplete) + s.Examples + s.BadRows
	}
	return n, all
}

// tally counts what a collector does with the cells of one dataset.
type tally struct {
	files                      []records.Record // the first record of each file
	firstIncomplete, firstForm string
	unit                       string // of the first number in another form
	withoutLabels              int    // records of multi_label that lack the field of the labels
	otherForms                 int    // numbers with a decimal comma or thousands separators
}

func (t *tally) seeFile(r records.Record) {
	if n := len(t.files); n == 0 || t.files[n-1].File != r.File {
		t.files = append(t.files, r)
	}
}

// seeNumber counts the target of a regression, if its cell is not the plain form of the number.
func (t *tally) seeNumber(x schema.Example, field string) {
	cell, _ := records.LookUp(x.Record.Fields, field)
	text := strings.TrimSpace(records.Text(cell))
	if plain, err := strconv.ParseFloat(text, 64); x.Type != schema.TypeRegression || err == nil && plain == x.Value {
		return
	}
	t.otherForms++
	if t.otherForms == 1 {
		t.unit = x.Record.Unit(field)
		t.firstForm = fmt.Sprintf("%s: %q is %s", x.From, text, strconv.FormatFloat(x.Value, 'f', -1, 64))
	}
}

// seeLabels counts a record that has no labels because it lacks their field.
func (t *tally) seeLabels(x schema.Example, field string) {
	if _, has := records.LookUp(x.Record.Fields, field); !has && x.Type == schema.TypeMultiLabel && len(x.Labels)+len(x.Absent) == 0 {
		t.withoutLabels++
	}
}

// leavesOut counts a record if err says that it lacks a value, and reports whether it has.
func (c *collector) leavesOut(r records.Record, err error) bool {
	if !errors.Is(err, schema.ErrMissing) {
		return false
	}
	c.source.Incomplete = append(c.source.Incomplete, r)
	if len(c.source.Incomplete) == 1 {
		c.firstIncomplete = err.Error()
	}
	return true
}

// warnOfLostClasses warns if a class has no record among the selected ones.
func (c *collector) warnOfLostClasses(all []recordOrError, selected []int) {
	if c.source.Type != schema.TypeClassification || c.source.NotSelected == 0 {
		return
	}
	inFile := map[string]bool{}
	kept := map[string]bool{}
	for i, r := range all {
		label, _ := records.LookUp(r.Fields, c.schema.Label())
		if records.Missing(label) {
			continue
		}
		class := fold(records.Text(label))
		inFile[class] = true
		if _, isSelected := slices.BinarySearch(selected, i); isSelected {
			kept[class] = true
		}
	}
	if len(kept) < len(inFile) {
		c.source.Reading.Warnings = append(c.source.Reading.Warnings,
			fmt.Sprintf("split or limit keeps only %d of the %d classes in %q", len(kept), len(inFile), c.schema.Label()))
	}
}

// finish completes the source. It is an error if every record lacks a value.
func (c *collector) finish() error {
	s := &c.source
	if len(c.examples) == 0 && len(s.Incomplete) > 0 {
		return fmt.Errorf("no examples: %s with a missing value; the first: %s", plural(len(s.Incomplete), "record"), c.firstIncomplete)
	}
	form := "with a decimal comma or thousands separators"
	if c.unit != "" {
		form = "read without the unit " + c.unit
	}
	s.Notes = slices.DeleteFunc(append(records.Notes(c.files),
		countedIfAny(len(s.Incomplete), "record", "with a missing value left out; the first: "+c.firstIncomplete),
		countedIfAny(c.withoutLabels, "record", fmt.Sprintf("without the field %q read as having no labels", c.schema.Label())),
		countedIfAny(c.otherForms, "number", form+"; the first: "+c.firstForm),
	), func(note string) bool { return note == "" })
	return nil
}

// Columns returns the columns of each dataset, by its path.
func (r Report) Columns() map[string][]*guess.Column {
	all := map[string][]*guess.Column{}
	for _, s := range r.Sources {
		all[s.Path] = s.Reading.Columns
	}
	return all
}
