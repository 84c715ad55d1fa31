// Package compare trains with several fine-tuning methods on a user's own data and
// recommends one.
//
// # How
//
// Run trains a trial with each method, and fills in a Table with a row for
// each: its quality and cost. Above them are baselines that need no training: the untuned
// base model, the best constant answer, a bag of words. Table.Advise is a pure function that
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
	"errors"

	"carillon"
	"carillon/job"
	"carillon/study/trial"
)

// Config says what to compare, and how. The zero value compares all methods once, on this machine.
type Config struct {
	trial.Config                     // Dir "": the recipe's output_dir, followed by -compare and a number
	Methods      []string            // as ParseMethods returns them
	Settings     map[string][]string // by method: its own settings, as ParseSettings returns them
	Seeds        int                 // runs per method
	Shots        int                 // examples in the base model's prompt; 0: no such row
}

// comparison is the state of a running comparison.
type comparison struct {
	Config
	series *trial.Series
	table  Table
}

// Run compares methods on a plan's data. It is an error if none of them can be trained.
func Run(ctx context.Context, env carillon.Env, p *carillon.Plan, cfg Config) (_ Table, err error) {
	cfg.Dir = cmp.Or(cfg.Dir, trial.UnusedDir(p.Spec.OutputDir+"-compare"))
	cfg.Seeds = max(1, cfg.Seeds)
	if cfg.Methods == nil {
		cfg.Methods = job.MethodNames()
	}
	c := &comparison{Config: cfg, table: newTable(p.Spec.TaskType, p.Metric(), p.Report().Warnings())}
	if c.series, err = trial.Open(ctx, env, p, cfg.Config, "methods"); err != nil {
		return Table{}, err
	}
	for _, step := range []func(context.Context) error{c.addBaselines, c.addMethods, c.addConstant, c.advise} {
		if err := step(ctx); err != nil {
			return c.table, err
		}
	}
	return c.table, c.series.Publish(c.table)
}

// addMethods trains each method with each of its settings.
func (c *comparison) addMethods(ctx context.Context) (first error) {
	var all []variant
	var trials []trial.Trial
	for _, method := range c.Methods {
		for _, v := range variants(method, c.Settings[method]) {
			all, trials = append(all, v), append(trials, c.trialsOf(v)...)
		}
	}
	defer c.series.Queue(ctx, trials...)()
	for _, v := range all {
		row, err := c.train(ctx, v)
		if err != nil && ctx.Err() != nil {
			return ctx.Err()
		}
		first = cmp.Or(first, err)
		if err != nil {
			row.Failed = err.Error()
		}
		c.table.Rows = append(c.table.Rows, row)
	}
	if _, ok := c.table.Best(); ok {
		return nil
	}
	return cmp.Or(first, errors.New("no method is named"))
}

// advise recommends a row, and writes the recipe of the trained row that is the best choice.
func (c *comparison) advise(ctx context.Context) (err error) {
	choice, _ := c.table.choose()
	c.table.Advice = c.table.Advise()
	c.table.Recipe, err = c.series.WriteBest(ctx, choice.changes)
	return err
}
