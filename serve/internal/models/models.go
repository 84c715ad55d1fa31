// Package models manages the models that a server offers, and the queue of requests for them.
//
// The operator lists the models, and a request can only choose among their ids. A model is opened when it is first
// used. All models share a predict.Library, so that each base model is in memory once. Clients take turns on the
// device in time slices. Requests that generate text with one model share its steps (model.Batcher).
//
// The library is replaced by an empty one after an internal error, and when too many models are open. The old
// library is closed when its last request ends. At most two libraries exist at a time: if the new one fills up
// before the old one is closed, requests for further models are refused.
package models

import (
	"context"
	"net/http"
	"slices"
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

// Entry describes a model that the server offers.
type Entry struct {
	ID      string
	Title   string // the display name, if it differs from ID
	Path    string // a local path or a Hugging Face repository
	Created time.Time
	Encoder bool // whether this is a base model that cannot generate text
}

// Generates reports whether the model answers with text, as far as that is known without loading it.
func (e Entry) Generates() bool {
	if r := run.Around(e.Path); r != nil {
		return r.Task.Generates()
	}
	return !e.Encoder
}

// Catalog holds the models of a server. It is safe for concurrent use.
type Catalog struct {
	// Missing is an optional fallback for a model id that is not listed, such as that of a job's checkpoint. It
	// returns the model's path, or "" if there is no such model. Set it before the first request.
	Missing func(ctx context.Context, id string) (path string, err error)

	env             carillon.Env
	maxPromptTokens int
	runs            []Entry
	scheduler       scheduler

	// The libraries are guarded by scheduler.device, which serves as a lock.
	current *library
	retired *library // the previous library while requests still use it, or nil

	mu      sync.Mutex // guards the fields below
	entries []Entry
	deleted []string // deleted directories whose models tidy has not yet freed
}

// List returns the models, the oldest entry first.
func (c *Catalog) List() []Entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.entries)
}

// Runs returns the run directories that were passed to New, including runs that have no trained model yet.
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

// Forget frees the models in a directory that was deleted. If the device is busy, they are freed later.
func (c *Catalog) Forget(dir string) {
	c.mu.Lock()
	c.deleted = append(c.deleted, dir)
	c.mu.Unlock()

	select {
	case c.scheduler.device <- struct{}{}:
		c.tidy()
		<-c.scheduler.device
	default:
		// The request that holds the device calls tidy when it ends.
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

// Use waits for the device, and calls fn with a model that is valid until fn returns. fn must pass the context that
// it receives to the model, because that context makes the model yield the device after each time slice.
func (c *Catalog) Use(ctx context.Context, id string, fn func(context.Context, *predict.Model) error) error {
	e, err := c.resolve(ctx, id)
	if err != nil {
		return err
	}

	return c.scheduler.run(ctx, quota.Client(ctx), func(t *turn) error {
		// If the library is full, let tidy replace it. That is impossible while the previous one is still in use.
		if !c.current.canOpen(e.Path) {
			c.current.stale = true
		}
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
			// The model may have been deleted while the request waited.
			if _, resolveErr := c.resolve(ctx, id); resolveErr != nil {
				return resolveErr
			}
			return err
		}

		defer malloc.TrimIfSlow(time.Now())
		err = fn(timeslice.With(ctx, t), m)
		isServersFault := err != nil && ctx.Err() == nil && httperr.Of(err).Status == http.StatusInternalServerError
		if isServersFault {
			l.stale = true
		}
		return err
	})
}

// resolve returns the entry for a model id. If the id is not listed, it tries the callback c.Missing.
func (c *Catalog) resolve(ctx context.Context, id string) (Entry, error) {
	e, notFound := c.Find(id)
	if notFound == nil {
		return e, nil
	}
	if c.Missing == nil {
		return Entry{}, notFound
	}

	path, err := c.Missing(ctx, id)
	if err != nil {
		return Entry{}, err
	}
	if path == "" {
		return Entry{}, notFound
	}
	return Entry{ID: id, Path: path}, nil
}

// tidy drops deleted models, replaces a stale library, and closes the retired library once no request uses it. The
// caller holds the device.
func (c *Catalog) tidy() {
	c.mu.Lock()
	for _, dir := range c.deleted {
		c.current.dropModelsIn(dir)
	}
	c.deleted = nil
	c.mu.Unlock()

	c.closeRetired()
	if c.current.stale && c.retired == nil {
		c.retired = c.current
		c.current = c.newLibrary()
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
