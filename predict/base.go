package predict

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"carillon/job"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/model/sentence"
	"carillon/predict/infer"
)

// Base returns the base model that m was trained from, with m's input format. It fails if the base model has no
// head for m's task.
func (m *Model) Base(ctx context.Context) (*Model, error) {
	if err := m.CheckOpen(); err != nil {
		return nil, err
	}

	switch {
	case m.BaseName == "":
		return nil, job.BadInput(fmt.Errorf("%s does not say which model it was trained from", m.Name))
	case m.Task.HasHead() && !baseStartsTrained(ctx, m):
		return m.fineTunedBase(ctx)
	}

	b, err := m.loader.openBase(ctx, m.BaseName, m.BaseBits, m.addedTokens)
	if err != nil {
		return nil, err
	}
	network, err := b.Alone(m.Task, nil)
	if err != nil {
		return nil, err
	}

	base := &Model{Name: infer.BaseName, Dir: b.Dir(), IsFull: true, BaseBits: m.BaseBits, loader: m.loader}
	base.use(network)

	base.Input = m.Input.Or(m.Network.PortableInput())
	base.Network.Input = base.Input
	base.Training = m.Training
	return base, nil
}

// fineTunedBase returns m's base model if that already predicts m's classes, as FinBERT does.
func (m *Model) fineTunedBase(ctx context.Context) (*Model, error) {
	fromBase := *m
	fromBase.InitFrom = ""

	base, err := Untuned(ctx, &fromBase)
	if _, isOtherTask := errors.AsType[OtherTaskError](err); isOtherTask {
		return nil, job.BadInput(fmt.Errorf("%s cannot be compared with its base model: %w; its scores include a trivial baseline",
			m.Name, err))
	}
	if err != nil {
		return nil, err
	}

	input := m.Input
	input.Embeddings = base.Input.Embeddings // This belongs to the head.

	base.Name = infer.BaseName
	base.Input = input
	base.Network.Input = input
	return base, nil
}

// UnquantizedBase returns m's base model with its original weights, even if m was trained on quantized weights.
func UnquantizedBase(ctx context.Context, m *Model) (*Model, error) {
	unquantized := *m
	unquantized.BaseBits = 0
	return unquantized.Base(ctx)
}

// baseStartsTrained reports whether m's base model can do m's task without training.
func baseStartsTrained(ctx context.Context, m *Model) bool {
	if m.Task.HasLabels() {
		return false
	}

	dir, err := m.loader.locate(ctx, m.BaseName)
	return err == nil && StartsTrained(m.Task, dir)
}

// StartsTrained reports whether the base model in dir can do a task without training. Every model can do a task that
// needs no head. A task that ranks texts by a score, such as reranking, needs a base model with a regression head.
func StartsTrained(task tasks.Task, dir string) bool {
	if !task.HasHead() {
		return true
	}
	return !task.HasLabels() && model.IsRegression(dir)
}

// Untuned returns the model that m's training started from: the run's init_from, or else the base model. Closing m
// also closes the returned model. If that model cannot do m's task, the error is an [OtherTaskError].
func Untuned(ctx context.Context, m *Model) (*Model, error) {
	name := cmp.Or(m.InitFrom, m.BaseName)
	if name == "" {
		return nil, fmt.Errorf("%s does not say which model it was trained from", m.Name)
	}

	startsFromBase := m.InitFrom == ""
	if startsFromBase && !m.Task.HasHead() {
		return m.Base(ctx)
	}

	dir, err := m.loader.locate(ctx, name)
	if err != nil {
		return nil, err
	}
	if startsFromBase && !hasTrainedHead(dir) {
		return nil, OtherTaskError{error: fmt.Errorf("the base model has no head for task_type %s", m.Task)}
	}

	start, err := m.loader.openBeside(ctx, m, name)
	if err != nil {
		return nil, err
	}
	if !predictAlike(m, start) {
		return start, OtherTaskError{error: fmt.Errorf("%s does not predict the same classes or numbers", name)}
	}
	return start, nil
}

// hasTrainedHead reports whether the model in dir has a classification or regression head.
func hasTrainedHead(dir string) bool {
	return model.Classes(dir) != nil || model.IsRegression(dir) || sentence.HasClassifier(dir)
}

// OtherTaskError says that the model from which a training started cannot do the task of that training.
type OtherTaskError struct{ error }

// predictAlike reports whether the predictions of two models are comparable. The models must have the same task.
// Classifiers must also have the same classes, in any order, and regression models the same scaling of their targets.
func predictAlike(m, other *Model) bool {
	if other.Task != m.Task {
		return false
	}
	if m.Task.HasHead() && !m.Task.HasClasses() {
		return m.Input.Unit.Near(other.Input.Unit)
	}
	return slices.Equal(slices.Sorted(slices.Values(m.Labels)), slices.Sorted(slices.Values(other.Labels)))
}

// NetworkAtStart returns the network as it is before the first step of a training with the settings s.
//
// If m is an adapter, the network shares the frozen weights in base. If m is a full model, training has changed those
// weights, so the original base model is opened instead. hasRecipe says that s comes from a recipe, which then
// determines the quantization of that base model. Otherwise the quantization is m.BaseBits.
func NetworkAtStart(ctx context.Context, m *Model, base *infer.Base, s model.Settings, hasRecipe bool) (_ *infer.Model, err error) {
	if name := cmp.Or(s.BaseModel, m.BaseName); m.IsFull && name != "" {
		bits := m.BaseBits
		if hasRecipe {
			bits = s.BaseBits()
		}

		if base, err = m.loader.openBase(ctx, name, bits, m.addedTokens); err != nil {
			return nil, err
		}
	}

	if err := m.loader.env.Locate(ctx, &s.InitFrom); err != nil {
		return nil, err
	}

	return base.AtStart(s)
}

// ForTask returns a copy of a full model that is set up for a different task. If the model has no head for that task,
// the copy gets a randomly initialized head.
func ForTask(m *Model, task tasks.Task, labels []string) (*Model, error) {
	network, err := m.Network.Alone(task, labels)
	if err != nil {
		return nil, err
	}

	other := *m
	other.use(network)
	return &other, nil
}

// HasSameBase reports whether two models name the same base model, and have added the same tokens to it.
func (m *Model) HasSameBase(other *Model) bool {
	return m.BaseName == other.BaseName && m.addedTokens.Equal(other.addedTokens)
}
