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
	if !r.Task.HasLabels() {
		return nil
	}

	wrong := r.measured()
	if r.Task.HasClasses() {
		wrong = slices.DeleteFunc(wrong, r.isRight)
	}
	slices.SortStableFunc(wrong, func(a, b *Outcome) int { return cmp.Compare(b.Loss, a.Loss) })

	for _, o := range wrong[:min(n, len(wrong))] {
		x := o.Example
		s := run.Sample{From: x.From, Input: shorten(strings.TrimSpace(x.Text + "\n" + x.Text2))}
		s.Expected, s.Output = headScorerOf(r.Task).mistake(o, r.Labels)
		all = append(all, s)
	}
	return all
}

// Samples returns the answers to the first n prompts. A truncated answer ends with " [cut]".
func (r *Result) Samples(n int) (all []run.Sample) {
	byPrompt := r.Answered()
	for _, askers := range byPrompt[:min(n, len(byPrompt))] {
		o := askers[0]
		_, _, answer, _ := o.Example.Question()
		reference := cmp.Or(answer, o.Example.GraderColumns)

		all = append(all, run.Sample{
			From:     o.Example.From,
			Input:    shorten(o.Example.Given()),
			Expected: shorten(reference),
			Output:   o.Prediction.MarkedAnswer(),
		})
	}
	return all
}

// shorten truncates the text of a sample, to keep run.json small.
func shorten(s string) string { return text.Snip(s, 1000, "…") }

// Shown returns an outcome's example for display: its input, and a language model's expected answer.
func (o *Outcome) Shown() string {
	_, _, answer, _ := o.Example.Question()
	answer = cmp.Or(answer, o.Example.GraderColumns)

	parts := []string{o.Example.Text, o.Example.Text2, o.Example.Given(), answer}
	return shorten(strings.TrimSpace(strings.Join(parts, "\n")))
}
