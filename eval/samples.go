package eval

import (
	"cmp"
	"slices"
	"strings"

	"github.com/jedib0t/go-pretty/v6/text"

	"carillon/run"
)

// Mistakes returns the n worst predictions of a classifier or a regression: the wrong ones with the highest loss.
func (r *Result) Mistakes(n int) (all []run.Sample) {
	wrong := slices.DeleteFunc(r.measured(), func(o *Outcome) bool {
		return !r.Task.HasLabels() || r.Task.HasClasses() && r.isRight(o)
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
		_, _, answer, _ := o.Example.Question()
		reference := cmp.Or(answer, o.Example.GraderColumns)
		all = append(all, run.Sample{
			From: o.Example.From, Input: shorten(o.Example.Given()), Expected: shorten(reference), Output: o.Prediction.MarkedAnswer(),
		})
	}
	return all
}

// shorten keeps a run's record small.
func shorten(s string) string { return text.Snip(s, 1000, "…") }
