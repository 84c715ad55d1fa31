// Package compare trains with several fine-tuning methods on a user's own data and
// recommends one.
//
// # How
//
// Run reads the data once, trains with each method, and fills in a Table with a row for
// each: its quality and cost. Above them are baselines that need no training: the untuned
// base model, the most common class, a bag of words. Table.Advise is a pure function that
// reads the table and recommends a row.
//
// # Failure
//
// If a method could not be run, its row says why, and the advice ignores it.
//
// # Who decides
//
// The measured numbers alone. What a method is commonly used for is only printed.
package compare

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"carillon/cluster/launch"
	"carillon/data"
	"carillon/internal/durable"
	"carillon/job"
	"carillon/model"
	"carillon/model/backend"
	"carillon/model/infer"
)

// Config says what to compare, and how.
type Config struct {
	Spec     job.Spec
	Methods  []string            // as ParseMethods returns them
	Settings map[string][]string // by method: its own settings, as ParseSettings returns them
	Seeds    int                 // runs per method
	Shots    int                 // examples in the base model's prompt; 0: no such row
	Budget   time.Duration       // time limit for each run; 0 or less: none
	Out      string              // output directory
	Trial    bool                // only find the best settings of a method: no baselines and no advice
	Force    bool                // also train methods that are predicted not to fit into memory
	Program  string              // the executable that runs the nodes
	Backend  backend.Options
	View     View
}

// View shows the progress of one run after the other.
type View interface {
	launch.View
	Reset() // another run begins
}

// comparison is the state of a running comparison.
type comparison struct {
	Config      // its Spec is the resolved one
	corpus      *data.Corpus
	data        *launch.Data
	facts       model.Facts
	backend     *backend.Backend
	neutralLoss float64                      // the base model's loss on the neutral text; 0: not measured
	plans       map[string]launch.MemoryPlan // by method: its predicted memory use
	refused     map[string]error             // by method: why it does not fit into memory
	table       Table
}

// Run compares the methods.
func Run(ctx context.Context, cfg Config) (Table, error) {
	c := &comparison{Config: cfg}
	if err := c.prepare(ctx); err != nil {
		return c.table, err
	}
	defer c.backend.Close()
	if err := c.planMemory(ctx); err != nil {
		return c.table, err
	}
	if !c.Trial {
		if err := c.addBaselines(ctx); err != nil {
			return c.table, err
		}
	}
	for _, method := range c.Methods {
		for _, v := range variants(method, c.Settings[method]) {
			row, err := c.train(ctx, v)
			if ctx.Err() != nil && err != nil {
				return c.table, err
			}
			if err != nil {
				row.Failed = err.Error()
			}
			c.table.Rows = append(c.table.Rows, row)
		}
	}
	if !c.Trial {
		c.table.Advice = c.table.Advise()
		if err := c.saveRecipe(); err != nil {
			return c.table, err
		}
	}
	return c.table, c.save()
}

// saveRecipe writes the recipe of the trained row that is the best choice.
func (c *comparison) saveRecipe() error {
	if _, ok := c.table.Best(); !ok {
		return nil
	}
	const name = "best"
	choice, _ := c.table.choose()
	spec := choice.spec
	spec.OutputDir = filepath.Join(c.Out, name)
	c.table.Recipe = filepath.Join(c.Out, launch.RecipeFile(name))
	return launch.WriteRecipe(c.Out, name, spec)
}

// save keeps the table in the output directory.
func (c *comparison) save() error {
	var text strings.Builder
	c.table.Write(&text)
	facts, err := json.MarshalIndent(c.table, "", "  ")
	return cmp.Or(err,
		durable.WriteFile(filepath.Join(c.Out, "table.txt"), []byte(text.String()), 0o644),
		durable.WriteFile(filepath.Join(c.Out, "table.json"), facts, 0o644))
}

// prepare reads the data, once for all methods, and opens the backend.
func (c *comparison) prepare(ctx context.Context) (err error) {
	if old, _ := os.ReadDir(c.Out); len(old) > 0 {
		return fmt.Errorf("%s is not empty: choose another --out, or remove it", c.Out)
	}
	if err := os.MkdirAll(c.Out, 0o755); err != nil {
		return err
	}
	if c.corpus, c.Spec, err = infer.ReadData(ctx, c.Spec, data.Progress(c.View.Progress)); err != nil {
		return err
	}
	c.Spec.Open = job.Open{} // it is chosen now, for all runs
	if c.facts, err = model.Inspect(ctx, c.Spec); err != nil {
		return err
	}
	if c.data, err = launch.Prepare(ctx, c.Spec, c.Out, data.Progress(c.View.Progress)); err != nil {
		return err
	}
	if c.data.HeldOut == 0 {
		return infer.ErrNothingHeldOut
	}
	c.table = newTable(c.Spec.TaskType, c.data.Report.Warnings())
	c.table.Examples = c.data.HeldOut
	c.backend, err = backend.Open(ctx, c.Backend)
	return err
}
