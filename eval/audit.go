package eval

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"carillon/internal/data/schema"
	"carillon/internal/model/sentence"
	"carillon/model"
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

// Untuned returns the model that m's training started from: a run's init_from, or else the base. It is closed with
// m. It is an error if that model cannot do m's task.
func Untuned(ctx context.Context, m *Model) (*Model, error) {
	name := cmp.Or(m.initFrom, m.BaseName)
	if name == "" {
		return nil, fmt.Errorf("%s does not say which model it was trained from", m.Name)
	}
	if m.initFrom == "" && !m.Task.HasHead() {
		return m.Base(ctx)
	}
	dir, err := m.loader.locate(ctx, name)
	if err != nil {
		return nil, err
	}
	if m.initFrom == "" && model.Classes(dir) == nil && !model.IsRegression(dir) && !sentence.HasClassifier(dir) {
		return nil, otherTaskError{error: fmt.Errorf("the base model has no head for task_type %s", m.Task)}
	}
	start, err := m.loader.open(ctx, NamedModel{Path: name})
	if err == nil && !predictAlike(m, start) {
		err = otherTaskError{error: fmt.Errorf("%s does not predict the same classes or numbers", name)}
	}
	return start, err
}

// otherTaskError says that the model which a training started from cannot do its task.
type otherTaskError struct{ error }

func predictAlike(m, other *Model) bool {
	if m.Task.HasHead() && !m.Task.HasClasses() {
		return other.Task == m.Task && m.Input.Unit.Near(other.Input.Unit)
	}
	return other.Task == m.Task && slices.Equal(slices.Sorted(slices.Values(m.Labels)), slices.Sorted(slices.Values(other.Labels)))
}
