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
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"carillon"
	"carillon/eval"
	"carillon/internal/durable"
	"carillon/job"
	"carillon/run"
)

// Config says what to compare, and how. The zero value compares all methods once, on this machine.
type Config struct {
	Methods  []string            // as ParseMethods returns them
	Settings map[string][]string // by method: its own settings, as ParseSettings returns them
	Seeds    int                 // runs per method
	Shots    int                 // examples in the base model's prompt; 0: no such row
	Budget   time.Duration       // time limit for each run; 0 or less: none
	Out      string              // output directory; "": the recipe's, followed by -compare and a number
	Runner   carillon.Runner     // where the methods with nodes are trained
}

// comparison is the state of a running comparison.
type comparison struct {
	Config
	env   carillon.Env
	plan  *carillon.Plan
	table Table
}

// Run compares methods on a plan's data. It is an error if none of them can be trained.
func Run(ctx context.Context, env carillon.Env, p *carillon.Plan, cfg Config) (Table, error) {
	cfg.Out = cmp.Or(cfg.Out, unused(p.Spec.OutputDir+"-compare"))
	c, err := newComparison(env, p, cfg)
	if err != nil {
		return Table{}, err
	}
	for _, step := range []func(context.Context) error{c.addBaselines, c.addMethods} {
		if err := step(ctx); err != nil {
			return c.table, err
		}
	}
	c.table.Advice = c.table.Advise()
	return c.table, cmp.Or(c.saveRecipe(), c.save())
}

func newComparison(env carillon.Env, p *carillon.Plan, cfg Config) (*comparison, error) {
	if old, _ := os.ReadDir(cfg.Out); len(old) > 0 {
		return nil, job.BadInput(fmt.Errorf("%s is not empty: choose another output directory, or remove it", cfg.Out))
	}
	if p.Report().HeldOut == 0 {
		return nil, job.BadInput(eval.ErrNothingHeldOut)
	}
	if cfg.Seeds = max(1, cfg.Seeds); cfg.Methods == nil {
		cfg.Methods = job.MethodNames()
	}
	return &comparison{Config: cfg, env: env, plan: p, table: newTable(p.Spec.TaskType, p.Report().Warnings())}, os.MkdirAll(cfg.Out, 0o755)
}

// addMethods trains each method with each of its settings.
func (c *comparison) addMethods(ctx context.Context) (first error) {
	for _, method := range c.Methods {
		for _, v := range variants(method, c.Settings[method]) {
			row, err := c.train(ctx, v)
			if err != nil && ctx.Err() != nil {
				return ctx.Err()
			}
			if first = cmp.Or(first, err); err != nil {
				row.Failed = err.Error()
			}
			c.table.Rows = append(c.table.Rows, row)
		}
	}
	if _, ok := c.table.Best(); ok {
		return nil
	}
	return cmp.Or(first, errors.New("no method is named"))
}

// saveRecipe writes the recipe of the trained row that is the best choice.
func (c *comparison) saveRecipe() error {
	choice, _ := c.table.choose()
	spec := choice.plan.Spec
	spec.OutputDir = filepath.Join(c.Out, "best")
	name, err := run.WriteRecipe(c.Out, "best", spec)
	c.table.Recipe = filepath.Join(c.Out, name)
	return err
}

// save keeps the table in the output directory.
func (c *comparison) save() error {
	facts, err := json.MarshalIndent(c.table, "", "  ")
	return cmp.Or(err,
		durable.WriteFile(filepath.Join(c.Out, "table.txt"), []byte(c.table.String()), 0o644),
		durable.WriteFile(filepath.Join(c.Out, "table.json"), facts, 0o644))
}

// unused returns dir, or if it exists dir-2, dir-3 and so on.
func unused(dir string) string {
	free := dir
	for n := 2; ; n++ {
		if _, err := os.Stat(free); err != nil {
			return free
		}
		free = fmt.Sprintf("%s-%d", dir, n)
	}
}
