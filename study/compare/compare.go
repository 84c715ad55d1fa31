// Package compare trains with several fine-tuning methods on a user's own data and
// recommends one.
//
// Run trains a trial with each method, and fills a Table with a row for each: its quality and its cost. Above
// them are baselines that need no fine-tuning: the untuned base model, the best constant answer, and a bag of
// words. The advice is a pure function of the table's measurements.
//
// If a method cannot be run, its row says why, and the advice ignores it.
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
	// Config.Dir defaults to the recipe's output_dir, followed by -compare and, if needed, a number.
	trial.Config

	Methods  []string            // the methods to compare, such as "lora"; nil for all
	Settings map[string][]string // for each method, key=value recipe changes that apply only to it
	Seeds    int                 // number of runs per method
	Shots    int                 // number of examples in the few-shot baseline's prompt; 0 omits that baseline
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

	if err := c.addBaselines(ctx); err != nil {
		return c.table, err
	}
	if err := c.addMethods(ctx); err != nil {
		return c.table, err
	}
	c.addConstant()
	c.addCopying()

	if err := c.advise(ctx); err != nil {
		return c.table, err
	}
	return c.table, c.series.Publish(c.table)
}

// addMethods trains every variant of every method. If none succeeds, it returns the first error.
func (c *comparison) addMethods(ctx context.Context) error {
	var all []variant
	var trials []trial.Trial
	for _, method := range c.Methods {
		for _, v := range variants(method, c.Settings[method]) {
			all = append(all, v)
			trials = append(trials, c.trialsOf(v)...)
		}
	}

	endQueue := c.series.Queue(ctx, trials...)
	defer endQueue()

	var firstErr error
	for _, v := range all {
		row, err := c.train(ctx, v)
		if err != nil {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if firstErr == nil {
				firstErr = err
			}
			row.Failed = err.Error()
		}
		c.table.Rows = append(c.table.Rows, row)
	}

	if _, ok := c.table.best(); ok {
		return nil
	}
	if firstErr != nil {
		return firstErr
	}
	return errors.New("no method is named")
}

// advise fills in the table's recommendation. It also saves the recipe of the preferred trained method, even if a
// baseline is recommended.
func (c *comparison) advise(ctx context.Context) (err error) {
	choice, _ := c.table.choose()
	c.table.Advice = c.table.advise()
	c.table.Recipe, err = c.series.WriteBest(ctx, choice.changes)
	return err
}
