package job

import (
	"cmp"
	"encoding/json"

	"carillon/job/tasks"
)

// IsFittedFor reports whether the method fits a linear model to convergence for a task, instead of running steps.
func (t Tuning) IsFittedFor(task tasks.Task) bool {
	return MethodNamed(t.Method).Fitted && task.HasHead()
}

// ExportsFullModelFor reports whether the method's result for a task is a full model, not an adapter or a fitted classifier.
func (t Tuning) ExportsFullModelFor(task tasks.Task) bool {
	return MethodNamed(t.Method).fullModel && !t.IsFittedFor(task)
}

// CheckSection returns the first error in the section that configures the method.
func (t Tuning) CheckSection() error {
	return Spec{Tuning: t}.CheckSettings()
}

// Section returns the section that configures the method as JSON, or nil if there is none.
func (t Tuning) Section() (json.RawMessage, error) {
	all, err := json.Marshal(t)
	if err != nil {
		return nil, err
	}

	var keys map[string]json.RawMessage
	if err := json.Unmarshal(all, &keys); err != nil {
		return nil, err
	}

	return keys[MethodNamed(t.Method).section], nil
}

// WithSectionsOf returns t with those sections of other that it lacks.
func (t Tuning) WithSectionsOf(other Tuning) Tuning {
	t.LoRA = cmp.Or(t.LoRA, other.LoRA)
	t.Bottleneck = cmp.Or(t.Bottleneck, other.Bottleneck)
	t.Prompt = cmp.Or(t.Prompt, other.Prompt)
	t.Prefix = cmp.Or(t.Prefix, other.Prefix)
	t.IA3 = cmp.Or(t.IA3, other.IA3)
	t.Feature = cmp.Or(t.Feature, other.Feature)

	return t
}
