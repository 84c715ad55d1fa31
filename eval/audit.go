package eval

import (
	"cmp"
	"strings"

	"carillon/internal/data/schema"
)

// Classes returns the true and the predicted classes of a measured outcome's text, as the model spells them. They are nil
// unless the task classifies entire texts.
func (r *Result) Classes(o *Outcome) (truth, predicted []string) {
	if !r.Task.PerText() || !r.Task.HasLabels() {
		return nil, nil
	}
	truth, predicted = headScorerOf(r.Task).classes(o, r.Labels)
	if r.Unlabeled {
		truth = nil
	}
	return truth, predicted
}

// Shown returns an outcome's example for display: its input, and a language model's expected answer.
func (o *Outcome) Shown() string {
	_, _, answer, _ := o.Example.Question()
	answer = cmp.Or(answer, o.Example.GraderColumns)
	return shorten(strings.TrimSpace(strings.Join([]string{o.Example.Text, o.Example.Text2, o.Example.Given(), answer}, "\n")))
}

// Like returns other examples with the same input format as d. All of them are measured.
func (d *Data) Like(examples []schema.Example) *Data {
	return &Data{
		Examples:  examples,
		settings:  d.settings,
		baseline:  d.baseline,
		metric:    d.metric,
		unlabeled: d.unlabeled,
		untrusted: d.untrusted,
	}
}
