package models

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"carillon"
	"carillon/export/inspect"
	"carillon/internal/hub"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/run"
)

// New returns a catalog of the given models. For each run among them, it also offers the run's base model. It
// downloads models from the Hugging Face Hub, but opens none. A model without a name is named after its directory
// or its repository. If a directory is neither a run nor a model, New adds the runs inside it.
func New(ctx context.Context, env carillon.Env, named []carillon.NamedModel, maxPromptTokens int) (*Catalog, error) {
	c := &Catalog{env: env, maxPromptTokens: maxPromptTokens}
	c.scheduler = scheduler{device: make(chan struct{}, 1), clients: map[string]*client{}}
	c.current = c.newLibrary()

	for _, a := range named {
		add := c.addNamed
		if isPlainDir(a.Path) {
			add = c.addRunsIn
		}

		if err := add(ctx, a); err != nil {
			return nil, job.BadInput(err)
		}
	}

	for _, e := range c.runs {
		if err := c.addBaseOf(ctx, e); err != nil {
			c.env.Emit(run.Warning{Text: "the base model of a run is not offered: " + err.Error()})
		}
	}
	return c, nil
}

// isPlainDir reports whether a path is a directory that is neither a run nor a model.
func isPlainDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir() && !run.Is(path) && inspect.KindOf(path) == ""
}

// ServerDir is the default name of the directory in which a server keeps its state. It is a sibling of the run directories.
const ServerDir = "server"

// addRunsIn adds the runs that are direct children of a directory. If dir.Name is set, they are named "NAME-CHILD".
func (c *Catalog) addRunsIn(ctx context.Context, dir carillon.NamedModel) error {
	entries, err := os.ReadDir(dir.Path)
	if err != nil {
		return err
	}

	var others []string
	found := false

	for _, entry := range entries {
		child := carillon.NamedModel{Path: filepath.Join(dir.Path, entry.Name())}
		if dir.Name != "" {
			child.Name = dir.Name + "-" + entry.Name()
		}

		switch {
		case run.Is(child.Path):
			if err := c.addNamed(ctx, child); err != nil {
				return err
			}
			found = true
		case entry.IsDir() && entry.Name() != ServerDir:
			others = append(others, entry.Name())
		}
	}

	if !found {
		return fmt.Errorf("%s is not a run, an adapter or a model, and contains no runs; name one of these, or a model on the Hub",
			dir.Path)
	}
	if len(others) > 0 {
		c.env.Note(fmt.Sprintf("these directories in %s are not runs, and are not served: %s", dir.Path, strings.Join(others, ", ")))
	}
	return nil
}

func (c *Catalog) addNamed(ctx context.Context, a carillon.NamedModel) error {
	e, err := c.locate(ctx, a)
	if err != nil {
		return err
	}
	if c.isTaken(e.ID) {
		return fmt.Errorf("%s: another model has the name %s already; write NAME=%[1]s", a.Path, e.ID)
	}

	if run.Is(e.Path) {
		c.runs = append(c.runs, e)
	}
	if _, err := run.ResultIn(e.Path); err != nil {
		c.env.Emit(run.Warning{Text: err.Error() + "; it is listed, but not served"})
		return nil //nolint:nilerr // The warning reports the error.
	}

	c.Add(e)
	return nil
}

// addBaseOf offers the base model of a run, unless its name is taken.
func (c *Catalog) addBaseOf(ctx context.Context, e Entry) error {
	path, err := BaseOf(e.Path)
	if err != nil {
		return err
	}
	base, err := c.locate(ctx, carillon.NamedModel{Path: path})
	if err != nil {
		return err
	}

	if !c.isTaken(base.ID) {
		c.Add(base)
	}
	return nil
}

// BaseOf returns the base model of the run in a directory.
func BaseOf(dir string) (string, error) {
	r, err := carillon.OpenRun(dir)
	if err != nil {
		return "", err
	}
	recipe, err := r.Settings()
	return recipe.Spec().BaseModel, err
}

func (c *Catalog) isTaken(id string) bool {
	return slices.ContainsFunc(append(c.List(), c.runs...), func(e Entry) bool { return e.ID == id })
}

// locate returns the entry for a model, and downloads the model if necessary. The entry's Path is an absolute
// path, or a Hugging Face repository that is pinned to a commit.
func (c *Catalog) locate(ctx context.Context, a carillon.NamedModel) (Entry, error) {
	localDir := a.Path
	if err := c.env.Locate(ctx, &localDir); err != nil {
		return Entry{}, err
	}

	kind, kindErr := model.KindOf(localDir)
	isEncoder := kindErr == nil && kind == tasks.Encoder

	if info, err := os.Stat(a.Path); err == nil {
		path, err := filepath.Abs(a.Path)
		if err != nil {
			return Entry{}, err
		}
		return Entry{ID: cmp.Or(a.Name, filepath.Base(path)), Path: path, Created: info.ModTime(), Encoder: isEncoder}, nil
	}

	// The model is not a local path, so it comes from the Hub.
	name, _, _ := strings.Cut(a.Path, "@")
	return Entry{ID: cmp.Or(a.Name, name), Path: hub.Portable(localDir), Created: time.Now(), Encoder: isEncoder}, nil
}
