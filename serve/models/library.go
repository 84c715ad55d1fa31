package models

import (
	"context"
	"fmt"
	"slices"

	"carillon"
	"carillon/predict"
)

const (
	// maxBases is how many full models a library may already hold when it opens one more model.
	maxBases = 3

	// maxOpened limits how many different models a library opens in its lifetime, because even an evicted model
	// may leave compiled programs behind.
	maxOpened = 100

	// maxAdapters limits the adapters in memory. Reloading an evicted adapter takes about 50 ms per 10 MB.
	maxAdapters = 4
)

// library is a set of open models that are closed together. Only the request that holds the device may use it.
type library struct {
	*predict.Library
	open     map[string]*predict.Model // models by path; nil for a model that was evicted or deleted
	recent   []string                  // paths of the open adapters, the least recently used first
	requests int                       // the number of requests that use the library
	stale    bool                      // whether the library should be replaced
}

// canOpen reports whether the model at path can be opened within the library's limits. A model that was opened
// before can always be opened again.
func (l *library) canOpen(path string) bool {
	_, known := l.open[path]
	if known {
		return true
	}
	return l.Bases() <= maxBases && len(l.open) < maxOpened
}

// model returns a model, and opens it if necessary.
func (l *library) model(ctx context.Context, e Entry) (*predict.Model, error) {
	m := l.open[e.Path]
	if m == nil {
		var err error
		if m, err = l.Open(ctx, carillon.NamedModel{Name: e.ID, Path: e.Path}); err != nil {
			// The error is not wrapped, so that it is never reported as the client's fault.
			return nil, fmt.Errorf("model %s cannot be opened: %v", e.ID, err)
		}
		l.open[e.Path] = m
	}

	if m.IsAdapter() {
		l.keepRecent(e.Path)
	}
	return m, nil
}

// keepRecent marks an adapter as the most recently used. Beyond maxAdapters, it evicts the least recently used one.
func (l *library) keepRecent(path string) {
	l.recent = slices.DeleteFunc(l.recent, func(p string) bool { return p == path })
	l.recent = append(l.recent, path)

	if len(l.recent) > maxAdapters {
		l.open[l.recent[0]] = nil
		l.recent = l.recent[1:]
	}
}
