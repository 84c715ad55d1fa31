package predict

import (
	"context"

	"carillon/run"
)

// Library opens models one after the other. All that have the same base model share one copy of it. Only one goroutine may
// use the library and its models at a time, but others may while that one yields (package timeslice).
type Library struct{ loader *loader }

// NewLibrary returns a library without models. Its models refuse a text of more than maxPromptTokens tokens; 0 is no
// limit but their context.
func NewLibrary(env run.Env, maxPromptTokens int) *Library {
	l := newLoader(env)
	l.several = true
	l.takesHeadless = true
	l.maxPromptTokens = maxPromptTokens
	return &Library{loader: l}
}

// Open opens a model, on the base model that it names itself. A model without a head, such as one of sentence-transformers, can only Embed.
func (l *Library) Open(ctx context.Context, a NamedModel) (*Model, error) {
	l.loader.base = ""
	return l.loader.open(ctx, a)
}

// Bases returns how many full models are in memory.
func (l *Library) Bases() int { return len(l.loader.bases) }

// Close frees all models.
func (l *Library) Close() error { return l.loader.close() }
