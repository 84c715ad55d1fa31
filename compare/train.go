package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"gonum.org/v1/gonum/stat"

	"carillon"
	"carillon/job"
	"carillon/run"
)

// train trains a variant with each seed.
func (c *comparison) train(ctx context.Context, v variant) (row Row, err error) {
	about := job.MethodNamed(v.method)
	row = Row{Method: v.name, Use: about.Use, Merges: about.Merges || about.WholeModel, Settings: v.settings}
	if row.plan, err = c.plan.With(ctx, run.Env(c.env), append(c.defaultsOf(v.method), v.settings...)...); err != nil {
		return row, err
	}
	if !about.Fitted {
		row.LearningRate = row.plan.Spec.LearningRate
	}
	for i := range uint64(c.Seeds) {
		if err := c.trainSeed(ctx, v, c.plan.Spec.Seed+i, &row); err != nil {
			return row, err
		}
	}
	row.Quality = stat.Mean(row.Runs, nil)
	return row, nil
}

// defaultsOf returns the changes of the recipe for a method: none for its own.
func (c *comparison) defaultsOf(method string) []string {
	if method == c.plan.Spec.Method {
		return nil
	}
	changes := []string{"method=" + method, "init_from=", "init_sha256=", "save_dtype=float32"} // that adapter fits the recipe's method only
	if job.MethodNamed(method).Fitted {
		return append(changes, "min_nodes=1", "max_nodes=0", "nodes=1")
	}
	spec := c.plan.Spec
	_ = spec.Set("method", method) // With reports an unknown one
	return append(changes, fmt.Sprint("learning_rate=", spec.DefaultLearningRate(c.plan.Base.Width)))
}

// trainSeed trains once, and adds the result to the row.
func (c *comparison) trainSeed(ctx context.Context, v variant, seed uint64, row *Row) error {
	run.Env(c.env).Note(fmt.Sprintf("%s, seed %d", v.name, seed))
	p, runner := c.planOf(v, seed, *row.plan)
	limited, cancel := c.withBudget(ctx)
	defer cancel()
	r, err := c.env.Train(limited, p, carillon.TrainOptions{Runner: runner, ExportAtDeadline: true, OnResult: func(_ *carillon.Model, result *carillon.Result) error {
		row.result = result
		return nil
	}})
	switch {
	case errors.Is(err, carillon.ErrStopped) || errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("no step was made within the budget of %v", c.Budget)
	case err != nil:
		return err
	case r.NotEvaluated != "":
		return errors.New(r.NotEvaluated)
	}
	return c.addRun(r, row)
}

// planOf returns the plan of one run, and where it is trained.
func (c *comparison) planOf(v variant, seed uint64, p carillon.Plan) (*carillon.Plan, carillon.Runner) {
	folder, runner := fmt.Sprintf("%s-%d", v.folder(), seed), c.Runner
	p.Recipe.Name = job.IDFor(folder + "-" + filepath.Base(c.Out)) // a cluster's store has the jobs of all comparisons
	p.Spec.Seed, p.Spec.OutputDir = seed, filepath.Join(c.Out, folder)
	if !p.Spec.LoadBestModelAtEnd { // only the end counts
		p.Spec.EvalSteps = 0
	}
	if _, isLocal := runner.(carillon.Local); isLocal || runner == nil { // these checkpoints are not worth a bucket
		p.Recipe.Name, p.Spec.Store = job.ID(v.method), ""
	}
	if job.MethodNamed(v.method).Fitted { // the first run encodes the texts for all
		p.Spec.Store, runner = filepath.Join(c.Out, "store"), nil
	}
	return &p, runner
}

// addRun fills in what a run's record says.
func (c *comparison) addRun(r *carillon.Run, row *Row) error {
	curve, err := r.Curve()
	_, trainingLoss := curve.Ends()
	c.table.Examples = r.Scores.Examples
	row.Runs, row.Loss = append(row.Runs, c.table.qualityOf(*r.Scores)), *r.HeldOutLoss
	row.Gap, row.Unfinished = row.Loss-cmp.Or(trainingLoss, valueOrZero(r.Loss)), curve.IsStillFalling()
	row.Forgetting = r.Forgets()
	row.Trainable, row.Share = r.Trainable, float64(r.Trainable)/float64(r.Parameters)
	row.Steps, row.Saved, row.BytesPerStep = cmp.Or(r.BestStep, r.Steps), r.Export, r.BytesPerStep
	row.Seconds, row.PeakBytes = max(row.Seconds, r.Seconds), max(row.PeakBytes, r.PeakBytes)
	row.TokensPerSecond = cmp.Or(r.TokensPerSecond, row.TokensPerSecond) // 0 if the vectors were in the cache
	if err == nil {
		row.FileBytes, err = weightBytes(r.Export)
	}
	return err
}

// withBudget returns a context that ends when a run has reached its time limit.
func (c *comparison) withBudget(ctx context.Context) (context.Context, context.CancelFunc) {
	if c.Budget <= 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, c.Budget)
}

// weightBytes returns the size of the weights in a directory.
func weightBytes(dir string) (n int64, err error) {
	files, err := filepath.Glob(filepath.Join(dir, "*.safetensors"))
	for _, file := range files {
		info, err := os.Stat(file)
		if err != nil {
			return n, err
		}
		n += info.Size()
	}
	return n, err
}
