package compare

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"carillon/cluster/launch"
	"carillon/cluster/leader"
	"carillon/job"
	"carillon/model/infer"
)

// train trains a variant with each seed.
func (c *comparison) train(ctx context.Context, v variant) (Row, error) {
	method, about := v.method, job.MethodNamed(v.method)
	row := Row{Technique: v.name, Use: about.Use, Merges: about.Merges || about.WholeModel, Settings: v.settings}
	spec, err := c.specOf(v)
	if err != nil {
		return row, err
	}
	if err := c.refused[method]; err != nil {
		return row, err
	}
	if p, ok := c.plans[method]; ok {
		row.Trainable, row.Share = p.Base.TrainableSize, float64(p.Base.TrainableSize)/float64(p.Base.Total)
	}
	train := c.trainOnNodes
	row.spec, row.LearningRate = spec, spec.LearningRate
	if method == "feature" {
		train, row.LearningRate = c.trainFeature, 0
	}
	for i := range c.Seeds {
		spec.Seed = c.Spec.Seed + uint64(i)
		spec.OutputDir = filepath.Join(c.Out, fmt.Sprintf("%s-%d", v.folder(), spec.Seed))
		c.View.Reset()
		c.View.Note(fmt.Sprintf("%s, seed %d", v.name, spec.Seed))
		if err := train(ctx, spec, &row); err != nil {
			return row, err
		}
	}
	for _, q := range row.Runs {
		row.Quality += q / float64(len(row.Runs))
	}
	return row, nil
}

// withBudget returns a context that ends when a run has reached its time limit.
func (c *comparison) withBudget(ctx context.Context) (context.Context, context.CancelFunc) {
	if c.Budget <= 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, c.Budget)
}

// specOf returns the recipe for a variant: unchanged for the recipe's own method, with the
// method's defaults for another, and then with the variant's settings.
func (c *comparison) specOf(v variant) (job.Spec, error) {
	spec, method := c.Spec, v.method
	if method != spec.Method {
		spec.InitFrom, spec.InitSHA256 = "", "" // that adapter fits the recipe's method only
		if err := spec.Set("method", method); err != nil {
			return spec, err
		}
		spec.LearningRate = spec.DefaultLearningRate(c.facts.Width)
		spec.SaveDtype = "float32"
		if method == "feature" {
			spec.Nodes, spec.MinNodes, spec.MaxNodes = 1, 1, 0
		}
	}
	for _, change := range v.settings {
		key, value, _ := strings.Cut(change, "=")
		if err := spec.Set(key, value); err != nil {
			return spec, fmt.Errorf("--set %s:%s: %w", method, change, err)
		}
	}
	return spec, spec.Validate()
}

// trainOnNodes trains once, and adds the result to the row.
func (c *comparison) trainOnNodes(ctx context.Context, spec job.Spec, row *Row) error {
	spec.Store = ""               // these checkpoints are not worth a bucket: only the table is kept
	if !spec.LoadBestModelAtEnd { // only the end counts
		spec.EvalSteps = 0
	}
	runCtx, cancel := c.withBudget(ctx)
	defer cancel()
	res, err := launch.Run(runCtx, launch.Config{
		Job: job.ID(spec.Method), Spec: spec, Coordinators: 1, Data: c.data, Command: []string{c.Program},
		NodeFlags: c.backend.Choice().Flags(), Kind: c.backend.Kind(), Force: c.Force, ExportStopped: true, View: c.View, Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return err
	}
	if res.Export == "" {
		return cmp.Or(ctx.Err(), fmt.Errorf("no step was made within the budget of %v", c.Budget))
	}
	return c.addResult(ctx, spec, res, row)
}

// addResult evaluates the trained model, and fills in the row.
func (c *comparison) addResult(ctx context.Context, spec job.Spec, res launch.Result, row *Row) error {
	base, adapter := "", res.Export
	if job.MethodNamed(spec.Method).WholeModel {
		base, adapter = res.Export, ""
		spec.ReinitWeights = false
	}
	loss, neutral, err := c.evaluate(ctx, base, adapter, spec)
	if err != nil {
		return err
	}
	quality := loss.Mean()
	if c.Spec.TaskType == job.SeqCls {
		quality = loss.Accuracy()
	}
	row.Runs = append(row.Runs, quality)
	row.Steps = cmp.Or(res.BestStep, res.Steps)
	row.Gap = loss.Mean() - trainingLoss(res)
	row.Seconds, row.Saved = res.Seconds, res.Export
	row.Unfinished = unfinished(res)
	row.TokensPerSecond = res.TokensPerSecond
	row.PeakBytes = max(row.PeakBytes, res.PeakBytes)
	row.BytesPerStep = res.BytesPerStep
	c.addLosses(row, loss, neutral)
	row.FileBytes, err = weightBytes(res.Export)
	return err
}

// addLosses fills in what follows from a model's losses on the held-out examples and on the neutral text.
func (c *comparison) addLosses(row *Row, heldOut infer.Loss, neutral float64) {
	row.Loss, row.deviations = heldOut.Mean(), heldOut.Deviations()
	if c.neutralLoss > 0 {
		row.Forgetting = new(neutral - c.neutralLoss)
	}
}

// unfinished reports whether a run has ended while it was still learning: its loss fell by a tenth or more
// in the last fifth of the steps, or it had hardly any.
func unfinished(res launch.Result) bool {
	const few = 50
	metrics, err := leader.ReadMetrics(filepath.Join(res.OutputDir, launch.MetricsFile))
	if err != nil || len(metrics) < few {
		return err == nil
	}
	n := len(metrics) / 5
	var before, after float64
	for i := range n {
		after += metrics[len(metrics)-1-i].Loss
		before += metrics[len(metrics)-1-n-i].Loss
	}
	return after < 0.9*before
}

// trainingLoss is the mean loss of the last tenth of the steps.
func trainingLoss(res launch.Result) float64 {
	metrics, err := leader.ReadMetrics(filepath.Join(res.OutputDir, launch.MetricsFile))
	if err != nil || len(metrics) == 0 {
		return res.Loss
	}
	last := metrics[len(metrics)-max(1, len(metrics)/10):]
	sum := 0.0
	for _, m := range last {
		sum += m.Loss
	}
	return sum / float64(len(last))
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
