package data

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"carillon/data/records"
	"carillon/data/schema"
	"carillon/internal/english"
)

// CheckBaseline checks that a column can serve as a baseline, that is, as existing predictions whose scores are compared
// with the model's. The column must hold values of the same kind as the examples' outputs. Only validation examples are
// checked, unless scoresAll is set. An empty column name means no baseline, and is valid.
func (c *Corpus) CheckBaseline(column string, scoresAll bool) error {
	if column == "" {
		return nil
	}

	examples, err := c.WithBaseline(column)
	if err != nil {
		return err
	}

	var scored []records.Record
	classes := map[string]bool{}
	for _, x := range examples {
		classes[normalize(x.Label)] = true
		if scoresAll || x.Validation {
			scored = append(scored, x.Record)
		}
	}

	switch first := c.examples[0]; {
	case len(scored) == 0:
		return fmt.Errorf("baseline: %s; there is no validation set: set val_set_size or test_datasets, or leave it out", column)
	case !schema.HasField(scored, column) && earlierForm.MatchString(column):
		return fmt.Errorf("baseline: %s; the data does not go back that far", column)
	case !schema.HasField(scored, column):
		return fmt.Errorf("baseline: no column %q; the columns are %s", column, english.ListNames(records.FieldNames(scored), column))
	case first.Type == schema.TypeText:
		return fmt.Errorf("baseline: %s; plain texts have no output to compare it with", column)
	}

	hasPrediction := func(x schema.Example) bool {
		predicted, ok := x.AnsweredBy(column)
		isScored := scoresAll || x.Validation
		return ok && isScored && classes[normalize(predicted.Label)]
	}
	if !slices.ContainsFunc(examples, hasPrediction) {
		value, _ := records.LookUp(scored[0].Fields, column)
		return fmt.Errorf("baseline: column %q has values such as %q; expected predictions that look like the output",
			column, records.Text(value))
	}
	return nil
}

func normalize(class string) string { return strings.ToLower(strings.TrimSpace(class)) }

// earlierForm matches a baseline such as "6 months earlier", which is the naive forecast of a time series.
var earlierForm = regexp.MustCompile(`^([1-9]\d{0,3}) (day|week|month|year)s? earlier$`)

// WithBaseline returns the examples, with a lagged output column added if the baseline asks for one.
//
// For the baseline "6 months earlier", each record gets a column of that name, which holds the output of the latest
// record that is at least six months older. The earliest records get no such column. This requires a split by dates,
// and a single class or number for each date. If the data already has the column, the examples are returned unchanged.
func (c *Corpus) WithBaseline(baseline string) ([]schema.Example, error) {
	hasColumn := func(x schema.Example) bool {
		_, ok := x.Record.Fields[baseline]
		return ok
	}
	form := earlierForm.FindStringSubmatch(baseline)
	if form == nil || slices.ContainsFunc(c.examples, hasColumn) {
		return c.examples, nil
	}

	byDate, err := c.examples.firstOfEachDate()
	if err != nil {
		return nil, fmt.Errorf("baseline: %s; %w", baseline, err)
	}

	n, _ := strconv.Atoi(form[1]) // The pattern allows at most four digits.
	unit := form[2]
	dates := slices.Sorted(maps.Keys(byDate))
	all := slices.Clone(c.examples)

	for i, x := range all {
		cutoff := subtractPeriod(dateOf(x.SplitKey), n, unit)
		firstTooNew := sort.Search(len(dates), func(k int) bool { return dateOf(dates[k]).After(cutoff) })
		if firstTooNew == 0 {
			continue
		}

		r := &all[i].Record
		r.Columns = append(slices.Clone(r.Names()), baseline)
		r.Fields = maps.Clone(r.Fields)
		r.Fields[baseline] = outputOf(byDate[dates[firstTooNew-1]])
	}
	return all, nil
}

// firstOfEachDate returns the first example of each date. All examples of a date must have the same output.
func (s exampleSet) firstOfEachDate() (map[string]schema.Example, error) {
	byDate := map[string]schema.Example{}
	for _, x := range s {
		first, known := byDate[x.SplitKey]
		switch {
		case dateOf(x.SplitKey).IsZero():
			return nil, errNoDates
		case outputOf(x) == nil:
			return nil, fmt.Errorf("the records are of type %s; expected classes or numbers, or name a column", x.Type)
		case !known:
			byDate[x.SplitKey] = x
		case outputOf(first) != outputOf(x):
			return nil, fmt.Errorf(
				"%s and %s have the same date, but the outputs %v and %v; "+
					"for several time series, add a column with each one's earlier output",
				first.From, x.From, outputOf(first), outputOf(x))
		}
	}
	return byDate, nil
}

var errNoDates = errors.New("it needs the validation examples of a recipe whose split_by has dates; otherwise name a column")

// outputOf returns an example's class or regression target as a value for Record.Fields. It returns nil for other types.
func outputOf(x schema.Example) any {
	switch x.Type {
	case schema.TypeClassification:
		return x.Label
	case schema.TypeRegression:
		return json.Number(strconv.FormatFloat(x.Value, 'f', -1, 64))
	}
	return nil
}

// dateOf parses an example's SplitKey, which has the form "2006-01-02" or "2006-01-02 15:04:05" if the split_by column
// holds dates. It returns the zero time for any other key.
func dateOf(key string) time.Time {
	t, err := time.Parse(time.DateTime, key)
	if err != nil {
		t, _ = time.Parse(time.DateOnly, key)
	}
	return t
}

// subtractPeriod returns t minus n days, weeks, months or years.
func subtractPeriod(t time.Time, n int, unit string) time.Time {
	switch unit {
	case "day":
		return t.AddDate(0, 0, -n)
	case "week":
		return t.AddDate(0, 0, -n*7)
	case "year":
		return subtractMonths(t, n*12)
	}
	return subtractMonths(t, n)
}

// subtractMonths returns t minus n months. The end of a month maps to the end of the earlier month: one month before
// April 30 is March 31.
func subtractMonths(t time.Time, n int) time.Time {
	// Day 0 of a month is the last day of the month before, so go back n-1 months, and then to day 0.
	endOfEarlierMonth := t.AddDate(0, 1-n, -t.Day())
	isEndOfMonth := t.AddDate(0, 0, 1).Day() == 1
	if isEndOfMonth || t.Day() > endOfEarlierMonth.Day() {
		return endOfEarlierMonth
	}
	return t.AddDate(0, -n, 0)
}
