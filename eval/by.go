package eval

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"carillon/data"
	"carillon/internal/data/records"
	"carillon/internal/data/schema"
	"carillon/internal/english"
	"carillon/job"
)

// Group is the outcomes whose records have the same values in some fields.
type Group struct {
	Value   string // for each field all its spellings, as in "F/f", or a range, as in "18 to 29", or NoValue
	Indexes []int  // of its outcomes in the whole result
	*Result
}

// NoValue names the records that lack a field.
const NoValue = "(none)"

const (
	maxGroups  = 50 // the most by which results are worth reading
	maxNumbers = 10 // a field with more different numbers is divided into ranges
)

// CheckField returns an error if a result on the data could not be divided By some fields.
func (d *Data) CheckField(fields string) error {
	_, err := (&Result{Outcomes: newOutcomes(d)}).By(fields)
	return err
}

// By divides the outcomes by a field, or by the combinations of several, such as "gender,age". The groups are sorted. Case and
// the spelling of a number make no difference. A field with many numbers is divided at its quartiles; "age:30:50" names
// the numbers at which ranges begin, and "age:each" makes no ranges.
func (r *Result) By(fields string) (groups []Group, err error) {
	all := make([]records.Record, len(r.Outcomes))
	for i, o := range r.Outcomes {
		all[i] = o.Example.Record
	}
	ranks, names := make([][]int, len(all)), make([][]string, len(all)) // by record and field
	for _, field := range splitUnlessField(fields, ",", all) {
		levels, err := levelsOf(field, all)
		if err != nil {
			return nil, job.BadInput(err)
		}
		for rank, l := range levels {
			for _, i := range l.members {
				ranks[i] = append(ranks[i], rank)
				names[i] = append(names[i], l.name)
			}
		}
	}
	members := map[string][]int{}
	for i := range all {
		key := fmt.Sprintf("%09d", ranks[i]) // it sorts as the ranks do
		members[key] = append(members[key], i)
	}
	if len(members) > maxGroups {
		return nil, job.BadInput(fmt.Errorf("field %q has %d values; expected a field with at most %d", fields, len(members), maxGroups))
	}
	for _, key := range slices.Sorted(maps.Keys(members)) {
		groups = append(groups, Group{Value: strings.Join(names[members[key][0]], ", "), Indexes: members[key], Result: r.part(members[key])})
	}
	return groups, nil
}

// part returns the result for some of the outcomes.
func (r *Result) part(indexes []int) *Result {
	part := &Result{Model: r.Model, Task: r.Task, Labels: r.Labels, Baseline: r.Baseline, Metric: r.Metric, Unlabeled: r.Unlabeled}
	for _, i := range indexes {
		part.Outcomes = append(part.Outcomes, r.Outcomes[i])
	}
	return part
}

// splitUnlessField splits a text at a separator, unless the whole is the name of a field.
func splitUnlessField(text, separator string, all []records.Record) []string {
	if schema.HasField(all, text) {
		return []string{text}
	}
	parts := strings.Split(text, separator)
	for i := range parts {
		parts[i] = strings.TrimSpace(parts[i])
	}
	return parts
}

// level is a value of a field, or a range of its numbers.
type level struct {
	name    string
	members []int // indexes of records
}

// levelsOf divides records by one field of By.
func levelsOf(text string, all []records.Record) ([]level, error) {
	parts := splitUnlessField(text, ":", all)
	field := parts[0]
	starts := parts[1:]
	byValue := map[string][]int{}
	for i, r := range all {
		value := cmp.Or(data.GroupOf(r, field), NoValue)
		byValue[value] = append(byValue[value], i)
	}
	if len(byValue[NoValue]) == len(all) {
		return nil, fmt.Errorf("no record has a field %q; the fields are %s", field, english.ListNames(records.FieldNames(all), field))
	}
	var values []level
	for _, value := range slices.Sorted(maps.Keys(byValue)) {
		values = append(values, level{name: spellings(all, byValue[value], field), members: byValue[value]})
	}
	c, err := numbersOf(values, all, field)
	switch {
	case slices.Equal(starts, []string{"each"}), len(starts) == 0 && (err != nil || len(values)-len(c.missing) <= maxNumbers):
		return values, nil
	case err != nil:
		return nil, err
	case len(starts) == 0:
		return c.ranges(c.quartiles()), nil
	}
	var numbers []float64
	for _, start := range starts {
		x, err := strconv.ParseFloat(start, 64)
		if err != nil || x-x != 0 {
			return nil, fmt.Errorf("%q: expected the numbers at which ranges begin, as in %s:30:50, or %[2]s:each", text, field)
		}
		numbers = append(numbers, x)
	}
	return c.ranges(numbers), nil
}

// spellings returns the ways in which some records write their value.
func spellings(all []records.Record, members []int, field string) string {
	seen := map[string]bool{}
	for _, i := range members {
		value, _ := records.LookUp(all[i].Fields, field)
		seen[cmp.Or(strings.TrimSpace(records.Text(value)), NoValue)] = true
	}
	return strings.Join(slices.Sorted(maps.Keys(seen)), "/")
}

// numberColumn is a field of numbers.
type numberColumn struct {
	cells   []numberCell // ascending
	missing []level      // such as NA
}

type numberCell struct {
	number float64
	record int
}

// numbersOf returns a field's numbers. It is an error if a value is neither a number nor missing.
func numbersOf(values []level, all []records.Record, field string) (c numberColumn, err error) {
	for _, l := range values {
		r := all[l.members[0]]
		value, _ := records.LookUp(r.Fields, field)
		x, ok := r.Number(field)
		switch {
		case ok:
			for _, i := range l.members {
				c.cells = append(c.cells, numberCell{number: x, record: i})
			}
		case records.Missing(value) || l.name == NoValue:
			c.missing = append(c.missing, l)
		default:
			return c, fmt.Errorf("%s: field %q is %q; expected a number, for ranges", r.From, field, records.Text(value))
		}
	}
	slices.SortStableFunc(c.cells, func(a, b numberCell) int { return cmp.Compare(a.number, b.number) })
	return c, nil
}

// quartiles returns the numbers at which the second, third and fourth quarter begin. If most records have the lowest number,
// the second range begins after it.
func (c numberColumn) quartiles() (starts []float64) {
	second := max(0, slices.IndexFunc(c.cells, func(x numberCell) bool { return x.number > c.cells[0].number }))
	for quarter := 1; quarter < 4; quarter++ {
		starts = append(starts, c.cells[max(second, quarter*len(c.cells)/4)].number)
	}
	return starts
}

// ranges returns the ranges that have records, named by their lowest and highest number, and then the missing values.
func (c numberColumn) ranges(starts []float64) (all []level) {
	var low float64
	for i, x := range c.cells {
		if i == 0 || slices.ContainsFunc(starts, func(start float64) bool { return low < start && start <= x.number }) {
			low = x.number
			all = append(all, level{name: formatNumber(low)})
		}
		l := &all[len(all)-1]
		l.members = append(l.members, x.record)
		if x.number > low {
			l.name = formatNumber(low) + " to " + formatNumber(x.number)
		}
	}
	return append(all, c.missing...)
}

func formatNumber(x float64) string { return strconv.FormatFloat(x, 'f', -1, 64) }
