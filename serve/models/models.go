// Package models manages the models that a server offers, and the queue of requests for them.
//
// # How
//
// A model is opened when it is first used. All share a library, so each base model is in memory once. Requests take turns, and
// each is computed alone: its answer does not depend on the others.
//
// # Failure
//
// If too many requests wait, the next one is refused. After an error that is not the request's fault, and when too many models are open,
// all are closed, and opened again as they are needed.
//
// # Who decides
//
// The operator names the models. A request can only choose among their ids.
package models

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"carillon"
	"carillon/serve/httperr"
)

const (
	maxWaiting  = 16  // requests, with the one that is computed
	maxBases    = 3   // full models in memory, besides the one that is being opened
	maxOpen     = 100 // models in memory, with adapters
	maxAdapters = 4   // in memory; another one is read again, in a twentieth of a second for 10 MB
)

// Entry is a model that is offered.
type Entry struct {
	ID      string
	Path    string // what carillon.Open takes
	Created time.Time
}

// Catalog is the models of a server. It is safe for concurrent use.
type Catalog struct {
	// Missing, unless it is nil, is asked for the path of an id that is not listed. Set it before the first request.
	Missing func(ctx context.Context, id string) (path string, err error)

	env             carillon.Env
	maxPromptTokens int
	runs            []Entry
	waiting         httperr.Slots
	turn            chan struct{} // full while a request is computed; it guards library, open and recent

	library *carillon.Library
	open    map[string]*carillon.Model // by path
	recent  []string                   // the paths of the open adapters, the last used one last

	mu      sync.Mutex // guards entries
	entries []Entry
}

// List returns the models, the oldest entry first.
func (c *Catalog) List() []Entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.entries)
}

// Runs returns the operator's entries that are runs, also those without a result.
func (c *Catalog) Runs() []Entry { return c.runs }

// Add offers a model.
func (c *Catalog) Add(e Entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries = append(c.entries, e)
}

// Remove stops offering a model.
func (c *Catalog) Remove(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries = slices.DeleteFunc(c.entries, func(e Entry) bool { return e.ID == id })
}

// Find returns a listed model.
func (c *Catalog) Find(id string) (Entry, error) {
	all := c.List()
	if i := slices.IndexFunc(all, func(e Entry) bool { return e.ID == id }); i >= 0 {
		return all[i], nil
	}
	return Entry{}, httperr.New(http.StatusNotFound, "model_not_found",
		"there is no model %q; /v1/models lists those that this server offers", id)
}

// Use waits for its turn, and calls use with a model, which is valid until that returns.
func (c *Catalog) Use(ctx context.Context, id string, use func(*carillon.Model) error) error {
	free, err := c.waiting.Take("requests for models")
	if err != nil {
		return err
	}
	defer free()
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	m, err := c.model(ctx, id)
	if err != nil {
		return err
	}
	if err = use(m); err != nil && ctx.Err() == nil && httperr.Of(err).Status == http.StatusInternalServerError {
		return errors.Join(err, c.reset())
	}
	return err
}

// model returns an open model. The caller has the turn.
func (c *Catalog) model(ctx context.Context, id string) (m *carillon.Model, err error) {
	e, err := c.Find(id)
	if err != nil && c.Missing != nil {
		if path, failed := c.Missing(ctx, id); path != "" || failed != nil {
			e.Path, err = path, failed
		}
	}
	if err == nil && c.open[e.Path] == nil {
		err = c.load(ctx, id, e.Path)
	}
	m = c.open[e.Path]
	if err == nil && m.IsAdapter() {
		c.keepRecent(e.Path)
	}
	return m, err
}

// keepRecent notes the use of an adapter, and drops the least recently used one if there are too many.
func (c *Catalog) keepRecent(path string) {
	c.recent = append(slices.DeleteFunc(c.recent, func(p string) bool { return p == path }), path)
	if len(c.recent) > maxAdapters {
		delete(c.open, c.recent[0])
		c.recent = c.recent[1:]
	}
}

func (c *Catalog) load(ctx context.Context, id, path string) error {
	if c.library.Bases() > maxBases || len(c.open) >= maxOpen {
		if err := c.reset(); err != nil {
			return err
		}
	}
	m, err := c.library.Open(ctx, carillon.Adapter{Name: id, Path: path})
	if err != nil {
		return fmt.Errorf("model %s cannot be opened: %v", id, err) // not %w: the request is not to blame
	}
	c.open[path] = m
	return nil
}

func (c *Catalog) reset() error {
	err := c.library.Close()
	c.newLibrary()
	return err
}

func (c *Catalog) newLibrary() {
	c.library = carillon.NewLibrary(c.env, c.maxPromptTokens)
	c.open, c.recent = map[string]*carillon.Model{}, nil
}

// Close waits for the request that is computed, and frees the models.
func (c *Catalog) Close() error {
	c.turn <- struct{}{}
	defer func() { <-c.turn }()
	return c.reset()
}
