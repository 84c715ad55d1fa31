package predict

import (
	"context"

	"carillon/run"
)

// Library opens models on demand, and keeps one copy of each base model. Only one goroutine at a time may use the
// library and its models. During a long computation, it can give other goroutines a turn with timeslice.Yield.
type Library struct{ loader *loader }

// NewLibrary returns an empty library. Its models refuse a text of more than maxPromptTokens tokens, unless that
// limit is 0.
func NewLibrary(env run.Env, maxPromptTokens int) *Library {
	l := newLoader(env)
	l.several = true
	l.takesHeadless = true
	l.maxPromptTokens = maxPromptTokens
	return &Library{loader: l}
}

// Open opens a model. An adapter is loaded onto the base model that its run's recipe names, or else its own files.
// A model without a head, such as a sentence-transformers model, is accepted too, but can only embed.
func (l *Library) Open(ctx context.Context, a NamedModel) (*Model, error) {
	return l.loader.open(ctx, a, "")
}

// Bases returns how many full models are in memory.
func (l *Library) Bases() int { return len(l.loader.bases) }

// Close frees all models.
func (l *Library) Close() error { return l.loader.close() }
