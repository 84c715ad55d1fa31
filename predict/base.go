package predict

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"carillon/internal/model/sentence"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/model/infer"
)

// Base returns the untuned model that a language model was trained from. It gets its input in the same form.
func (m *Model) Base(ctx context.Context) (*Model, error) {
	switch err := m.CheckOpen(); {
	case err != nil:
		return nil, err
	case m.Task.HasHead() && !baseStartsTrained(ctx, m):
		return nil, job.BadInput(fmt.Errorf(
			"%s is for task_type %s, and its base model has no head for that; the scores include a trivial baseline to compare with",
			m.Name, m.Task))
	case m.BaseName == "":
		return nil, job.BadInput(fmt.Errorf("%s does not say which model it was trained from", m.Name))
	}
	b, err := m.loader.openBase(ctx, m.BaseName, m.BaseBits)
	if err != nil {
		return nil, err
	}
	alone, err := b.Alone(m.Task, nil)
	if err != nil {
		return nil, err
	}
	base := &Model{Name: infer.BaseName, IsFull: true, BaseBits: m.BaseBits, loader: m.loader}
	base.use(alone)

	base.Input = m.Input.Or(m.Network.PortableInput())
	base.Network.Input = base.Input
	base.Training = m.Training
	return base, nil
}

// UnquantizedBase is Base with its own weights, even if m was trained on quantized ones.
func UnquantizedBase(ctx context.Context, m *Model) (*Model, error) {
	unquantized := *m
	unquantized.BaseBits = 0
	return unquantized.Base(ctx)
}

// baseStartsTrained is StartsTrained for the model's own base.
func baseStartsTrained(ctx context.Context, m *Model) bool {
	if m.Task.HasLabels() {
		return false
	}
	dir, err := m.loader.locate(ctx, m.BaseName)
	return err == nil && StartsTrained(m.Task, dir)
}

// StartsTrained reports whether the base model in dir can do a task as it is, so that it is a baseline: the task needs no head, or
// only a score, which the model has.
func StartsTrained(task tasks.Task, dir string) bool {
	return !task.HasHead() || !task.HasLabels() && model.IsRegression(dir)
}

// Untuned returns the model that m's training started from: a run's init_from, or else the base. It is closed with
// m. It is an error if that model cannot do m's task.
func Untuned(ctx context.Context, m *Model) (*Model, error) {
	name := cmp.Or(m.InitFrom, m.BaseName)
	if name == "" {
		return nil, fmt.Errorf("%s does not say which model it was trained from", m.Name)
	}
	if m.InitFrom == "" && !m.Task.HasHead() {
		return m.Base(ctx)
	}
	dir, err := m.loader.locate(ctx, name)
	if err != nil {
		return nil, err
	}
	if m.InitFrom == "" && model.Classes(dir) == nil && !model.IsRegression(dir) && !sentence.HasClassifier(dir) {
		return nil, OtherTaskError{error: fmt.Errorf("the base model has no head for task_type %s", m.Task)}
	}
	start, err := m.loader.open(ctx, NamedModel{Path: name})
	if err == nil && !predictAlike(m, start) {
		err = OtherTaskError{error: fmt.Errorf("%s does not predict the same classes or numbers", name)}
	}
	return start, err
}

// OtherTaskError says that the model which a training started from cannot do its task.
type OtherTaskError struct{ error }

func predictAlike(m, other *Model) bool {
	if m.Task.HasHead() && !m.Task.HasClasses() {
		return other.Task == m.Task && m.Input.Unit.Near(other.Input.Unit)
	}
	return other.Task == m.Task && slices.Equal(slices.Sorted(slices.Values(m.Labels)), slices.Sorted(slices.Values(other.Labels)))
}

// NetworkAtStart returns the network at step 0. An adapter shares its base with it, and a full model opens its base model.
func NetworkAtStart(ctx context.Context, m *Model, base *infer.Base, s model.Settings, hasRecipe bool) (_ *infer.Model, err error) {
	if name := cmp.Or(s.BaseModel, m.BaseName); m.IsFull && name != "" {
		bits := m.BaseBits // a file has no such key
		if hasRecipe {
			bits = s.BaseBits()
		}

		if base, err = m.loader.openBase(ctx, name, bits); err != nil {
			return nil, err
		}
	}

	if err := m.loader.env.Locate(ctx, &s.InitFrom); err != nil {
		return nil, err
	}

	return base.AtStart(s)
}

// ForTask returns a copy of a full model that is set up for another task. If the model has no head for that task,
// the copy gets a random one.
func ForTask(m *Model, task tasks.Task, labels []string) (*Model, error) {
	network, err := m.Network.Alone(task, labels)
	if err != nil {
		return nil, err
	}

	other := *m
	other.use(network)
	return &other, nil
}
