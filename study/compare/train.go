package compare

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"

	"carillon/export"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/study/trial"
)

// train trains one method with one choice of settings, once for each seed, and returns its row of the table.
func (c *comparison) train(ctx context.Context, v variant) (row Row, err error) {
	about := job.MethodNamed(v.method)
	row = Row{
		Method:   v.name,
		Use:      about.Use,
		Merges:   about.Merges || job.ExportsFullModel(v.method, c.series.Plan.Spec.TaskType),
		Settings: v.settings,
		changes:  append(c.defaultsOf(v.method), v.settings...),
	}

	var scores []trial.Score
	for _, t := range c.trialsOf(v) {
		r, err := c.series.Run(ctx, t)
		if err != nil {
			return row, err
		}
		if err := c.table.checkComparable(r.Score); err != nil {
			return row, err
		}
		if err := row.add(r); err != nil {
			return row, err
		}
		scores = append(scores, r.Score)
	}

	c.table.Examples = scores[0].Examples
	row.setScore(scores...)
	return row, nil
}

// trialsOf returns a variant's trial for each seed.
func (c *comparison) trialsOf(v variant) (all []trial.Trial) {
	for i := range uint64(c.Seeds) {
		seed := c.series.Plan.Spec.Seed + i
		changes := slices.Concat(c.defaultsOf(v.method), v.settings, []string{fmt.Sprint("seed=", seed)})
		all = append(all, trial.Trial{Name: fmt.Sprintf("%s-%d", v.dirName(), seed), Changes: changes})
	}
	return all
}

// defaultsOf returns the changes that switch the recipe to a method, or nil for the recipe's own method. The method
// gets its default learning rate, unless a flag has set one for all methods.
func (c *comparison) defaultsOf(method string) []string {
	p := c.series.Plan
	if method == p.Spec.Method {
		return nil
	}

	changes := recipe.ChangesForMethod(p.Spec, method)
	isRateForAll := func(s recipe.Setting) bool { return s.Key == "learning_rate" && s.Source == recipe.FromFlag }
	if slices.ContainsFunc(p.Settings, isRateForAll) {
		return changes
	}
	return append(changes, "learning_rate=null")
}

// add fills in the row's measurements from the last run of a trial.
func (row *Row) add(t trial.Result) error {
	r := t.Runs[len(t.Runs)-1]
	if !r.IsFitted() {
		row.LearningRate = t.Plan.Spec.LearningRate
	}

	// Several runs are the folds of a cross-validation. Their models exist only to be scored, so none is offered.
	if len(t.Runs) == 1 {
		row.Saved = r.Export
	}

	row.Trainable = r.Trainable
	row.Fraction = float64(r.Trainable) / float64(r.Parameters)
	row.Forgetting = r.Forgets()
	row.Steps = cmp.Or(r.BestStep, r.Steps)
	row.BytesPerStep = r.BytesPerStep
	row.Seconds = max(row.Seconds, r.Seconds)
	row.PeakBytes = max(row.PeakBytes, r.PeakBytes)

	// The method "feature" caches the embeddings of the texts. A later seed finds them in the cache, computes none,
	// and reports a speed of 0. In that case, keep the speed that an earlier seed has measured.
	row.TokensPerSecond = cmp.Or(r.TokensPerSecond, row.TokensPerSecond)

	curve, err := r.Curve()
	_, trainingLoss := curve.Ends()
	row.Gap = *r.ValidationLoss - cmp.Or(trainingLoss, valueOrZero(r.Loss))
	row.Unfinished = curve.IsStillFalling()
	if err != nil {
		return err
	}

	row.FileBytes, err = weightBytes(r.Export)
	return err
}

// weightBytes returns the size of the weights in a directory.
func weightBytes(dir string) (n int64, err error) {
	files, err := export.WeightsFiles(dir)
	if err != nil {
		return 0, err
	}

	for _, file := range files {
		info, err := os.Stat(file)
		if err != nil {
			return n, err
		}
		n += info.Size()
	}
	return n, nil
}
