package models

import (
	"context"
	"fmt"
	"slices"

	"carillon"
	"carillon/predict"
)

const (
	maxBases    = 3   // full models in a library, besides the one that is being opened
	maxOpened   = 100 // models that a library has ever opened: each may have left compiled programs
	maxAdapters = 4   // in memory; another one is read again, in a twentieth of a second for 10 MB
)

// library is models that are open, and are closed together. The device's turn guards it.
type library struct {
	*predict.Library
	open     map[string]*predict.Model // by path; nil: an adapter that was dropped
	recent   []string                  // the paths of the open adapters, the last used one last
	requests int                       // that use its models
	stale    bool                      // it is to be replaced
}

// canOpen reports whether the library has a model, or room for it.
func (l *library) canOpen(path string) bool {
	_, known := l.open[path]
	return known || l.Bases() <= maxBases && len(l.open) < maxOpened
}

// model returns a model, and opens it if necessary.
func (l *library) model(ctx context.Context, e Entry) (*predict.Model, error) {
	m := l.open[e.Path]
	if m == nil {
		var err error
		if m, err = l.Open(ctx, carillon.NamedModel{Name: e.ID, Path: e.Path}); err != nil {
			return nil, fmt.Errorf("model %s cannot be opened: %v", e.ID, err) // not %w: the request is not to blame
		}
		l.open[e.Path] = m
	}
	if m.IsAdapter() {
		l.keepRecent(e.Path)
	}
	return m, nil
}

// keepRecent notes the use of an adapter, and drops the least recently used one if there are too many.
func (l *library) keepRecent(path string) {
	l.recent = append(slices.DeleteFunc(l.recent, func(p string) bool { return p == path }), path)
	if len(l.recent) > maxAdapters {
		l.open[l.recent[0]] = nil
		l.recent = l.recent[1:]
	}
}
