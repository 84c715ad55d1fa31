package infer

import (
	"context"
	"errors"
	"fmt"

	"carillon/data/tokenizer"
	"carillon/job"
	"carillon/model"
	"carillon/model/backend"
)

// Model is a base model with or without an adapter, ready for inference. Of all models
// that share a base, only one may be used at a time.
type Model struct {
	*sharedBase
	name       string // of the adapter, for messages
	slot       *slot
	trainables []float32 // the adapter's, in the session's order; nil: the method's initial ones

	Input job.InputFormat // of the data that the adapter, or else the whole model, was trained on

	chatTemplate string // of the adapter; "": the base model's
}

// Open loads the model directory dir ("": the one that spec names) with spec's method,
// and the adapter in adapterDir, unless that is "". An adapter brings its own method, and
// its task if spec names none. Open loads the base alone if spec has no method, or if
// there is no adapter and the method changes the output before any training. A spec that
// starts from an adapter (init_from) opens that one.
func Open(ctx context.Context, be *backend.Backend, dir, adapterDir string, spec job.Spec) (*Model, error) {
	var adapters []Adapter
	if adapterDir != "" {
		adapters = []Adapter{{Dir: adapterDir}}
	}
	s, err := OpenAdapters(ctx, be, dir, adapters, spec)
	if err != nil {
		return nil, err
	}
	a, err := s.Get("")
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return a, nil
}

// Name returns the adapter's name, its directory if it has none, or Base for the base
// model alone.
func (a *Model) Name() string { return a.name }

// Config returns the facts about the model.
func (a *Model) Config() model.Config { return a.model.Config() }

// Tokenizer returns the base model's tokenizer.
func (a *Model) Tokenizer() *tokenizer.Tokenizer { return a.tok }

// session returns the session that this model shares, for its facts: it may hold another
// adapter.
func (a *Model) session() *model.Session { return a.slot.session }

// Session returns the session with this model's adapter in it. It is valid until another model of the
// same base is used.
func (a *Model) Session() (*model.Session, error) {
	slot := a.slot
	if slot.loaded == a || slot.initial && a.trainables == nil {
		return slot.session, nil
	}
	slot.loaded, slot.initial = nil, false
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
