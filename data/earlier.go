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
	"time"

	"carillon/internal/data/schema"
)

// earlierForm is the form of a baseline that is made from the outputs: the naive forecast.
var earlierForm = regexp.MustCompile(`^([1-9]\d{0,3}) (day|week|month|year)s? earlier$`)

// WithBaseline returns the examples. If baseline is not a column and has the form "6 months earlier", their records get a
// column of this name: the output of the newest date that is at least that long before theirs. It is missing if there is no
// such date. This needs a split by dates, classes or numbers as outputs, and one output for each date.
func (c *Corpus) WithBaseline(baseline string) ([]schema.Example, error) {
	form := earlierForm.FindStringSubmatch(baseline)
	if form == nil || slices.ContainsFunc(c.examples, func(x schema.Example) bool { _, ok := x.Record.Fields[baseline]; return ok }) {
		return c.examples, nil
	}
	byDate, err := c.examples.firstOfEachDate()
	if err != nil {
		return nil, fmt.Errorf("baseline: %s; %w", baseline, err)
	}
	n, _ := strconv.Atoi(form[1]) // it has at most four digits
	dates := slices.Sorted(maps.Keys(byDate))
	all := slices.Clone(c.examples)
	for i, x := range all {
		latest := before(dateOf(x.Group), n, form[2])
		if k := sort.Search(len(dates), func(k int) bool { return dateOf(dates[k]).After(latest) }); k > 0 {
			r := &all[i].Record
			r.Columns = append(slices.Clone(r.Names()), baseline)
			r.Fields = maps.Clone(r.Fields)
			r.Fields[baseline] = outputOf(byDate[dates[k-1]])
		}
	}
	return all, nil
}

// firstOfEachDate returns an example for each Group. It is an error unless the others of its date have the same output.
func (s exampleSet) firstOfEachDate() (map[string]schema.Example, error) {
	byDate := map[string]schema.Example{}
	for _, x := range s {
		first, known := byDate[x.Group]
		switch {
		case dateOf(x.Group).IsZero():
			return nil, errNoDates
		case outputOf(x) == nil:
			return nil, fmt.Errorf("the records are of type %s; expected classes or numbers, or name a column", x.Type)
		case !known:
			byDate[x.Group] = x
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

// outputOf returns an example's class or number as a field, or nil.
func outputOf(x schema.Example) any {
	switch x.Type {
	case schema.TypeClassification:
		return x.Label
	case schema.TypeRegression:
		return json.Number(strconv.FormatFloat(x.Value, 'f', -1, 64))
	}
	return nil
}

// dateOf returns the date that groupOf has written, or else the zero time.
func dateOf(group string) time.Time {
	t, err := time.Parse(time.DateTime, group)
	if err != nil {
		t, _ = time.Parse(time.DateOnly, group)
	}
	return t
}

// before returns the time n units before t. The last day of a month leads to the last day of another.
func before(t time.Time, n int, unit string) time.Time {
	if days, ok := map[string]int{"day": 1, "week": 7}[unit]; ok {
		return t.AddDate(0, 0, -n*days)
	}
	if unit == "year" {
		n *= 12
	}
	last := t.AddDate(0, 1-n, -t.Day()) // of the month that is wanted
	if t.AddDate(0, 0, 1).Day() == 1 || t.Day() > last.Day() {
		return last
	}
	return t.AddDate(0, -n, 0)
}
