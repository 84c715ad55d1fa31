package data

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"carillon/data/cache"
	"carillon/data/guess"
	"carillon/data/records"
	"carillon/data/schema"
)

// Notes returns one sentence for each decision made while reading the data. The notes cover the files, records with
// missing values, and merged spellings of classes.
func (r ReadReport) Notes() (notes []string) {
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
		n += s.Incomplete
		all += s.Incomplete + s.Examples + s.BadRows
	}
	return n, all
}

// tally counts the irregularities in one dataset, from which Source.Notes is written.
type tally struct {
	FirstIncomplete string // error of the first record with a missing value
	WithReferences  int    // records with several acceptable answers
	WithoutLabels   int    // multi-label records that lack the labels field

	OtherForms int    // numbers written with a unit, a decimal comma or thousands separators
	FirstForm  string // location, text and value of the first such number
	Unit       string // unit of measurement or currency of the first such number
}

// add counts an example, whose label or number is in the given field of its record.
func (t *tally) add(x schema.Example, field string) {
	if len(x.References) > 1 {
		t.WithReferences++
	}

	cell, hasField := records.LookUp(x.Record.Fields, field)
	hasLabels := len(x.Labels)+len(x.Absent) > 0
	if x.Type == schema.TypeMultiLabel && !hasField && !hasLabels {
		t.WithoutLabels++
	}
	if x.Type != schema.TypeRegression {
		return
	}

	text := strings.TrimSpace(records.Text(cell))
	if plain, err := strconv.ParseFloat(text, 64); err == nil && plain == x.Value {
		return
	}

	t.OtherForms++
	if t.OtherForms == 1 {
		t.Unit = x.Record.Unit(field)
		t.FirstForm = fmt.Sprintf("%s: %q is %s", x.From, text, strconv.FormatFloat(x.Value, 'f', -1, 64))
	}
}

// notes returns a sentence for each kind of irregularity. incomplete is the number of records with a missing value.
func (t tally) notes(incomplete int, labelField string) []string {
	form := "with a decimal comma or thousands separators"
	if t.Unit != "" {
		form = "read without the unit " + t.Unit
	}

	notes := []string{
		countedIfAny(incomplete, "record", "with a missing value left out; the first: "+t.FirstIncomplete),
		countedIfAny(t.WithoutLabels, "record", fmt.Sprintf("without the field %q read as having no labels", labelField)),
		countedIfAny(t.WithReferences, "record", "with several answers: training uses the first, and scoring the best match"),
		countedIfAny(t.OtherForms, "number", form+"; the first: "+t.FirstForm),
	}
	return slices.DeleteFunc(notes, func(note string) bool { return note == "" })
}

// warnOfLostClasses adds a warning if the dataset's split or limit setting excludes all records of some class. That takes another
// pass over the files, because most excluded records have not been stored.
func (c *collector) warnOfLostClasses(ctx context.Context) error {
	if c.source.Type != schema.TypeClassification || c.countSelected() == c.total {
		return nil
	}

	field := c.rules.schema.Label()
	isKept, err := cache.Value(c.cache, c.key("classes", c.Dataset, field), func() (map[string]bool, error) {
		isKept := map[string]bool{}
		err := c.each(ctx, "looking at the classes of", always, func(i int, r records.Record, _ *records.Error) error {
			if label, _ := records.LookUp(r.Fields, field); !records.Missing(label) {
				class := normalize(records.Text(label))
				isKept[class] = isKept[class] || contains(c.selected, i)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		return isKept, c.checkUnchanged(ctx)
	})
	if err != nil {
		return err
	}

	classes := len(isKept)
	maps.DeleteFunc(isKept, func(_ string, kept bool) bool { return !kept })
	if len(isKept) < classes {
		c.source.Reading.Warnings = append(c.source.Reading.Warnings,
			fmt.Sprintf("split or limit keeps only %d of the %d classes in %q", len(isKept), classes, field))
	}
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
