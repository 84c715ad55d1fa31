// Package models manages the models that a server offers, and the queue of requests for them.
//
// # How
//
// A model is opened when it is first used. All share a library, so each base model is in memory once. Clients take turns in time
// slices (turns.go), and each request is computed alone: its answer does not depend on the others.
//
// # Failure
//
// After an error that is not the request's fault, and when too many models are open, the library is replaced. The old one is
// closed when its last request ends. Until then a request that would need a third one is refused.
//
// # Who decides
//
// The operator names the models. A request can only choose among their ids.
package models

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"carillon"
	"carillon/internal/malloc"
	"carillon/internal/timeslice"
	"carillon/predict"
	"carillon/run"
	"carillon/serve/internal/httperr"
	"carillon/serve/internal/quota"
)

// Entry is a model that is offered.
type Entry struct {
	ID      string
	Title   string // for people; "": ID
	Path    string // what carillon.Open takes
	Created time.Time
	Encoder bool // it is a base model that cannot generate text
}

// Catalog is the models of a server. It is safe for concurrent use.
type Catalog struct {
	// Missing, unless it is nil, is asked for the path of an id that is not listed. Set it before the first request.
	Missing func(ctx context.Context, id string) (path string, err error)

	env             carillon.Env
	maxPromptTokens int
	runs            []Entry
	scheduler       scheduler

	current, retired *library // guarded by the device's turn; retired is nil unless requests still use it

	mu      sync.Mutex // guards the fields below
	entries []Entry
	deleted []string // folders whose models may still be open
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

// Forget frees the models in a folder that was deleted. It does not wait for the device, so that may happen later.
func (c *Catalog) Forget(dir string) {
	c.mu.Lock()
	c.deleted = append(c.deleted, dir)
	c.mu.Unlock()
	select {
	case c.scheduler.device <- struct{}{}:
		c.tidy()
		<-c.scheduler.device
	default:
	}
}

// Find returns a listed model.
func (c *Catalog) Find(id string) (Entry, error) {
	all := c.List()
	if i := slices.IndexFunc(all, func(e Entry) bool { return e.ID == id }); i >= 0 {
		return all[i], nil
	}
	return Entry{}, httperr.New(http.StatusNotFound, "model_not_found",
		"there is no model %.200q; /v1/models lists those that this server offers", id)
}

// Use waits for its turn, and calls use with a model, which is valid until that returns. use must compute with the context
// that it gets, through which it yields to other requests.
func (c *Catalog) Use(ctx context.Context, id string, use func(context.Context, *predict.Model) error) error {
	e, err := c.resolve(ctx, id)
	if err != nil {
		return err
	}
	return c.scheduler.run(ctx, quota.Client(ctx), func(t *turn) error {
		c.current.stale = c.current.stale || !c.current.canOpen(e.Path)
		c.tidy()
		l := c.current
		if !l.canOpen(e.Path) {
			return httperr.Busy("too many models are in use")
		}
		l.requests++
		defer func() {
			l.requests--
			c.tidy()
		}()
		m, err := l.model(ctx, e)
		if err != nil {
			_, deleted := c.resolve(ctx, id) // while the request waited
			return cmp.Or(deleted, err)
		}
		defer malloc.TrimIfSlow(time.Now())
		err = use(timeslice.With(ctx, t), m)
		if err != nil && ctx.Err() == nil && httperr.Of(err).Status == http.StatusInternalServerError {
			l.stale = true
		}
		return err
	})
}

// resolve returns a listed model, or else the one of Missing.
func (c *Catalog) resolve(ctx context.Context, id string) (Entry, error) {
	e, err := c.Find(id)
	if err != nil && c.Missing != nil {
		if path, failed := c.Missing(ctx, id); path != "" || failed != nil {
			return Entry{ID: id, Path: path}, failed
		}
	}
	return e, err
}

// tidy replaces a stale library, and closes the one that no request uses any more. The caller has the turn.
func (c *Catalog) tidy() {
	c.mu.Lock()
	for _, dir := range c.deleted {
		for path, m := range c.current.open {
			if strings.HasPrefix(path, dir) {
				c.current.stale = c.current.stale || m != nil && !m.IsAdapter() // only an adapter is freed on its own
				c.current.open[path] = nil
			}
		}
	}
	c.deleted = nil
	c.mu.Unlock()
	c.closeRetired()
	if c.current.stale && c.retired == nil {
		c.retired, c.current = c.current, c.newLibrary()
		c.closeRetired()
	}
}

func (c *Catalog) closeRetired() {
	if c.retired == nil || c.retired.requests > 0 {
		return
	}
	if err := c.retired.Close(); err != nil {
		c.env.Emit(run.Warning{Text: "models could not be freed: " + err.Error()})
	}
	c.retired = nil
}

func (c *Catalog) newLibrary() *library {
	return &library{Library: predict.NewLibrary(c.env, c.maxPromptTokens), open: map[string]*predict.Model{}}
}

// Close frees the models. No request may use them.
func (c *Catalog) Close() error { return c.current.Close() }
