package eval

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"carillon/data"
	"carillon/data/records"
	"carillon/data/schema"
	"carillon/internal/wordlist"
	"carillon/job"
)

// Subgroup holds the outcomes whose records have the same values in the fields that were passed to Result.By.
type Subgroup struct {
	// Value names the subgroup, such as "F/f, 18 to 29" for the fields gender and age. Each field contributes its
	// value, a range of numbers, or NoValue. If the records write a value in several ways, slashes separate them.
	Value string
	// Indexes are the positions of the outcomes in the whole result.
	Indexes []int

	*Result
}

// NoValue names the records that lack a field.
const NoValue = "(none)"

const (
	maxSubgroups = 50 // A breakdown into more subgroups is not worth reading.
	maxNumbers   = 10 // A field with more distinct numbers is divided into ranges.
)

// CheckField returns the error that Result.By would return for these fields, without evaluating a model.
func (d *Data) CheckField(fields string) error {
	_, err := (&Result{Outcomes: newOutcomes(d)}).By(fields)
	return err
}

// By divides the outcomes into sorted subgroups, by one field or by several, such as "gender,age". Values that
// differ only in case or in notation (1 and 1.0) are merged. A field with many distinct numbers is binned at its
// quartiles. "age:30:50" sets the bin edges to 30 and 50 instead, and "age:each" turns binning off.
func (r *Result) By(fields string) (subgroups []Subgroup, err error) {
	all := make([]records.Record, len(r.Outcomes))
	for i, o := range r.Outcomes {
		all[i] = o.Example.Record
	}

	// First find the value, or the range of numbers, that each record has in each field. names[record][field] is its
	// name, and ranks[record][field] its position in the field's sort order.
	ranks := make([][]int, len(all))
	names := make([][]string, len(all))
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

	// Records with the same ranks in all fields form a subgroup.
	members := map[string][]int{}
	for i := range all {
		key := fmt.Sprintf("%09d", ranks[i]) // Zero padding makes the strings sort in numeric order.
		members[key] = append(members[key], i)
	}
	if len(members) > maxSubgroups {
		return nil, job.BadInput(fmt.Errorf("field %q has %d values; expected a field with at most %d", fields, len(members), maxSubgroups))
	}

	for _, key := range slices.Sorted(maps.Keys(members)) {
		indexes := members[key]
		subgroups = append(subgroups, Subgroup{
			Value:   strings.Join(names[indexes[0]], ", "),
			Indexes: indexes,
			Result:  subset(r, indexes),
		})
	}
	return subgroups, nil
}

// subset returns the result for some of the outcomes.
func subset(r *Result, indexes []int) *Result {
	part := &Result{
		Model:      r.Model,
		Task:       r.Task,
		Labels:     r.Labels,
		Baseline:   r.Baseline,
		Metric:     r.Metric,
		Unlabeled:  r.Unlabeled,
		atStepZero: r.atStepZero,
	}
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

// level is one category of a field, with the records that fall into it: a single value, or a range of numbers.
type level struct {
	name    string
	members []int // indexes of records
}

// levelsOf divides records by one field, which is written as for Result.By: "age", "age:30:50" or "age:each".
func levelsOf(text string, all []records.Record) ([]level, error) {
	parts := splitUnlessField(text, ":", all)
	field := parts[0]
	edges := parts[1:]

	byValue := map[string][]int{}
	for i, r := range all {
		value := cmp.Or(data.SubgroupOf(r, field), NoValue)
		byValue[value] = append(byValue[value], i)
	}
	if len(byValue[NoValue]) == len(all) {
		return nil, fmt.Errorf("no record has a field %q; the fields are %s", field,
			wordlist.JoinBySimilarity(records.FieldNames(all), field))
	}

	var values []level
	for _, value := range slices.Sorted(maps.Keys(byValue)) {
		values = append(values, level{name: spellings(all, byValue[value], field), members: byValue[value]})
	}

	if slices.Equal(edges, []string{"each"}) {
		return values, nil
	}

	numbers, err := numbersOf(values, all, field)
	if len(edges) == 0 {
		// The user has not asked for ranges, so bin only a numeric field with many distinct numbers.
		isNumeric := err == nil
		if isNumeric && len(values)-len(numbers.missing) > maxNumbers {
			return numbers.ranges(numbers.quartiles()), nil
		}
		return values, nil
	}
	if err != nil {
		return nil, err
	}

	var starts []float64
	for _, edge := range edges {
		x, err := strconv.ParseFloat(edge, 64)
		isNumber := err == nil && isFinite(x)
		if !isNumber {
			return nil, fmt.Errorf("%q: expected the numbers at which ranges begin, as in %s:30:50, or %[2]s:each", text, field)
		}
		starts = append(starts, x)
	}
	return numbers.ranges(starts), nil
}

// spellings returns the distinct spellings of a field's value in the member records, joined by slashes.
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
	cells   []numberCell // the numbers, in ascending order
	missing []level      // the values that stand for a missing number, such as NA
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

// quartiles returns the three quartiles. A quartile that equals the minimum is raised to the next larger number,
// so that a column of mostly zeros is still divided.
func (c numberColumn) quartiles() (starts []float64) {
	aboveLowest := func(x numberCell) bool { return x.number > c.cells[0].number }
	firstAboveLowest := slices.IndexFunc(c.cells, aboveLowest) // -1 if all numbers are equal

	for quarter := 1; quarter < 4; quarter++ {
		i := max(firstAboveLowest, quarter*len(c.cells)/4)
		starts = append(starts, c.cells[i].number)
	}
	return starts
}

// ranges bins the numbers at the edges in starts. It returns the bins that are not empty, with names such as
// "18 to 29", followed by the levels for missing values.
func (c numberColumn) ranges(starts []float64) (all []level) {
	var low float64 // the smallest number in the current bin
	for i, x := range c.cells {
		crossesStart := slices.ContainsFunc(starts, func(start float64) bool { return low < start && start <= x.number })
		if i == 0 || crossesStart {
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
