package eval

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jedib0t/go-pretty/v6/text"

	"carillon/data"
	"carillon/data/records"
	"carillon/job"
	"carillon/run"
)

// Group is the outcomes whose records have the same value in a field.
type Group struct {
	Value string // all its spellings, as in "F/f"; "(none)" for records that lack the field
	*Result
}

// maxGroups is the largest number of values by which results are worth reading.
const maxGroups = 50

// CheckField returns an error if a result on the data could not be divided by a field.
func (d *Data) CheckField(field string) error {
	_, err := (&Result{Outcomes: newOutcomes(d)}).By(field)
	return err
}

// By divides the outcomes by the value of a field, sorted. Case and the spelling of a number make no difference.
func (r *Result) By(field string) (groups []Group, err error) {
	byValue, all := map[string][]Outcome{}, []records.Record{}
	for _, o := range r.Outcomes {
		name := cmp.Or(data.GroupOf(o.Example.Record, field), "(none)")
		byValue[name] = append(byValue[name], o)
		all = append(all, o.Example.Record)
	}
	switch {
	case len(byValue["(none)"]) == len(all):
		return nil, job.BadInput(fmt.Errorf("no record has a field %q; the fields are %s",
			field, records.ListNames(records.FieldNames(all), field)))
	case len(byValue) > maxGroups:
		return nil, job.BadInput(fmt.Errorf("field %q has %d values; expected a field with at most %d", field, len(byValue), maxGroups))
	}
	for _, value := range slices.Sorted(maps.Keys(byValue)) {
		groups = append(groups, Group{
			spellings(byValue[value], field),
			&Result{Model: r.Model, Task: r.Task, Labels: r.Labels, Outcomes: byValue[value], Baseline: r.Baseline, Metric: r.Metric},
		})
	}
	return groups, nil
}

// spellings returns the ways in which the records of a group write its name.
func spellings(group []Outcome, field string) string {
	all := map[string]bool{}
	for _, o := range group {
		value, _ := records.LookUp(o.Example.Record.Fields, field)
		all[cmp.Or(strings.TrimSpace(records.Text(value)), "(none)")] = true
	}
	return strings.Join(slices.Sorted(maps.Keys(all)), "/")
}

// Mistakes returns the n worst predictions of a classifier or a regression: the wrong ones with the highest loss.
func (r *Result) Mistakes(n int) (all []run.Sample) {
	wrong := slices.DeleteFunc(r.measured(), func(o *Outcome) bool {
		return !r.Task.HasHead() || r.Task.HasClasses() && r.isRight(o)
	})
	slices.SortStableFunc(wrong, func(a, b *Outcome) int { return cmp.Compare(b.Loss, a.Loss) })
	for _, o := range wrong[:min(n, len(wrong))] {
		x := o.Example
		s := run.Sample{From: x.From, Input: shorten(strings.TrimSpace(x.Text + "\n" + x.Text2))}
		s.Expected, s.Output = headScorerOf(r.Task).mistake(o, r.Labels)
		all = append(all, s)
	}
	return all
}

// Samples returns the first n answers. A truncated answer ends with CutMark.
func (r *Result) Samples(n int) (all []run.Sample) {
	groups := r.Answered()
	for _, group := range groups[:min(n, len(groups))] {
		o := group[0]
		_, _, reference, _ := o.Example.Question()
		all = append(all, run.Sample{
			From: o.Example.From, Input: shorten(o.Example.Given()), Expected: shorten(reference), Output: o.Prediction.MarkedAnswer(),
		})
	}
	return all
}

// CutMark follows an answer that has reached the length limit, in human-readable output.
const CutMark = " [cut]"

// MarkedAnswer returns the answer for display.
func (p Prediction) MarkedAnswer() string {
	if p.AnswerTruncated {
		return p.Answer + CutMark
	}
	return p.Answer
}

// shorten keeps a run's record small.
func shorten(s string) string { return text.Snip(s, 1000, "…") }
