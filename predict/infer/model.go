package infer

import (
	"fmt"

	"carillon/job"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/model/sentence"
)

// Model is a base model with or without an adapter, ready for inference. Models that share a Base must not be used
// concurrently. They can take turns, however: one may run while another is paused in timeslice.Yield.
type Model struct {
	*Base
	name       string // the adapter's name, for messages
	slot       *slot
	trainables []float32      // the adapter's parameters as one vector; nil means the method's initial values
	batcher    *model.Batcher // nil until a single prompt is answered

	Input job.InputFormat // format of the data that the adapter, or else the full model, was trained on
}

// PortableInput returns Input with this model's chat template filled in. Another model then formats prompts the
// same way, even if its own template differs.
func (a *Model) PortableInput() job.InputFormat {
	return a.Input.Or(job.InputFormat{ChatTemplate: a.tok.ChatTemplate()})
}

// Name returns the adapter's name, or BaseName for a model without an adapter.
func (a *Model) Name() string { return a.name }

// session returns the shared session without loading this model's adapter. Use it only to read properties,
// because it may hold another adapter.
func (a *Model) session() *model.Session { return a.slot.session }

// Session loads this model's adapter into the shared session, and returns the session. The adapter stays loaded
// only until a different Model of the same Base is used.
func (a *Model) Session() (*model.Session, error) {
	slot := a.slot
	isLoaded := slot.loaded == a || (slot.initial && a.trainables == nil)
	if isLoaded {
		return slot.session, nil
	}

	slot.loaded = nil
	slot.initial = false

	flat := a.trainables
	if flat == nil {
		flat = slot.session.Initial()
	}

	if err := slot.session.Upload(flat); err != nil {
		return nil, fmt.Errorf("adapter %s: %w", a.name, err)
	}
	slot.loaded = a
	return slot.session, nil
}

// Task returns the model's task, which a recipe calls task_type.
func (a *Model) Task() tasks.Task { return a.session().Task() }

// Labels returns the names of a classifier's classes, by number.
func (a *Model) Labels() []string { return a.session().Labels() }

// Context returns the length of the longest text that the model takes, in tokens.
func (a *Model) Context() int { return a.session().Context() }

// Modules returns the modules that follow the transformer in an embedding model, such as pooling.
func (a *Model) Modules() sentence.Modules { return a.session().Modules() }
