package data

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"carillon/data/guess"
	"carillon/data/records"
	"carillon/data/schema"
)

// Notes returns one sentence for each decision made while reading the data. The notes cover the files, records with
// missing values, and merged spellings of classes.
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

// incomplete returns the number of records left out because of a missing value, and the total number of records.
func (r Report) incomplete() (n, all int) {
	for _, s := range r.Sources {
		n += len(s.Incomplete)
		all += len(s.Incomplete) + s.Examples + s.BadRows
	}
	return n, all
}

// tally counts the irregularities in one dataset, from which Source.Notes is written.
type tally struct {
	files           []records.Record // the first record of each file
	firstIncomplete string           // error of the first record with a missing value
	withReferences  int              // records with several acceptable answers
	withoutLabels   int              // multi-label records that lack the labels field

	otherForms int    // numbers written with a unit, a decimal comma or thousands separators
	firstForm  string // location, text and value of the first such number
	unit       string // unit of measurement or currency of the first such number
}

func (t *tally) seeFile(r records.Record) {
	if n := len(t.files); n == 0 || t.files[n-1].File != r.File {
		t.files = append(t.files, r)
	}
}

// seeNumber counts a regression target that is not written as a plain number.
func (t *tally) seeNumber(x schema.Example, field string) {
	cell, _ := records.LookUp(x.Record.Fields, field)
	text := strings.TrimSpace(records.Text(cell))
	plain, err := strconv.ParseFloat(text, 64)
	isPlain := err == nil && plain == x.Value
	if x.Type != schema.TypeRegression || isPlain {
		return
	}

	t.otherForms++
	if t.otherForms == 1 {
		t.unit = x.Record.Unit(field)
		t.firstForm = fmt.Sprintf("%s: %q is %s", x.From, text, strconv.FormatFloat(x.Value, 'f', -1, 64))
	}
}

// seeLabels counts a multi-label record that lacks the labels field.
func (t *tally) seeLabels(x schema.Example, field string) {
	_, hasField := records.LookUp(x.Record.Fields, field)
	hasLabels := len(x.Labels)+len(x.Absent) > 0
	if x.Type == schema.TypeMultiLabel && !hasField && !hasLabels {
		t.withoutLabels++
	}
}

// addIncomplete notes a record that is left out because a value is missing.
func (c *collector) addIncomplete(r records.Record, err error) {
	c.source.Incomplete = append(c.source.Incomplete, r)
	if len(c.source.Incomplete) == 1 {
		c.firstIncomplete = err.Error()
	}
}

// warnOfLostClasses adds a warning if the dataset's split or limit setting excludes all records of some class.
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

		class := normalize(records.Text(label))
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

// finish sets c.source.Notes. It returns an error if no example remains after leaving out records with missing values.
func (c *collector) finish() error {
	s := &c.source
	if len(c.examples) == 0 && len(s.Incomplete) > 0 {
		return fmt.Errorf("no examples: %s with a missing value; the first: %s", plural(len(s.Incomplete), "record"), c.firstIncomplete)
	}

	form := "with a decimal comma or thousands separators"
	if c.unit != "" {
		form = "read without the unit " + c.unit
	}
	notes := append(records.Notes(c.files),
		countedIfAny(len(s.Incomplete), "record", "with a missing value left out; the first: "+c.firstIncomplete),
		countedIfAny(c.withoutLabels, "record", fmt.Sprintf("without the field %q read as having no labels", c.schema.Label())),
		countedIfAny(c.withReferences, "record", "with several answers: training uses the first, and scoring the best match"),
		countedIfAny(c.otherForms, "number", form+"; the first: "+c.firstForm),
	)
	s.Notes = slices.DeleteFunc(notes, func(note string) bool { return note == "" })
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
