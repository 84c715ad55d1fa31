package models

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"carillon"
	"carillon/predict"
)

const (
	// maxBases limits the full models (as opposed to adapters) in memory. A library that holds more than this
	// number opens no model that is new to it.
	maxBases = 3

	// maxOpened limits how many different models a library opens in its lifetime, because even an evicted model
	// may leave compiled programs behind.
	maxOpened = 100

	// maxAdapters limits the adapters in memory. Reloading an evicted adapter takes about 50 ms per 10 MB.
	maxAdapters = 4
)

// library is a set of open models that are closed together. It is not safe for concurrent use: a request may use it
// only while it holds the scheduler's lock on the compute device.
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
			// Use %v instead of %w. The cause may be an input error, which the server would answer with status 400,
			// but a model that cannot be opened is not the client's fault.
			return nil, fmt.Errorf("model %s cannot be opened: %v", e.ID, err)
		}
		l.open[e.Path] = m
	}

	if m.IsAdapter() {
		l.keepRecent(e.Path)
	}
	return m, nil
}

// dropModelsIn drops the models in a directory that was deleted. An adapter can be dropped on its own, but a full model
// is freed only when its library is closed, so it makes the library stale.
func (l *library) dropModelsIn(dir string) {
	for path, m := range l.open {
		isInDir := path == dir || strings.HasPrefix(path, dir+string(filepath.Separator))
		if !isInDir {
			continue
		}

		if m != nil && !m.IsAdapter() {
			l.stale = true
		}
		l.open[path] = nil
	}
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
