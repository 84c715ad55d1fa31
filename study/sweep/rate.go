package sweep

import (
	"context"
	"fmt"

	"carillon"
	"carillon/job"
	"carillon/run"
	"carillon/study/trial"
)

// rateSteps is the number of steps with each learning rate.
const rateSteps = 60

// rateFactors are the learning rates to try, as multiples of the planned learning rate.
var rateFactors = []float64{0.1, 0.3, 1, 3}

// BestRate trains a few steps with several learning rates, and returns the plan with the best rate. It shows the
// table of scores as a note.
func BestRate(ctx context.Context, env carillon.Env, p *carillon.Plan, runner carillon.Runner) (*carillon.Plan, error) {
	if p.Spec.IsFitted() {
		return nil, job.BadInput(fmt.Errorf("method %s has no learning rate to find", p.Spec.Method))
	}

	if err := checkUnused(p.Spec.OutputDir); err != nil {
		return nil, err
	}

	rates := Dimension{Key: "learning_rate"}
	for _, factor := range rateFactors {
		rates.Values = append(rates.Values, fmt.Sprintf("%.2g", factor*p.Spec.LearningRate))
	}

	cfg := Config{
		Config: trial.Config{Dir: trial.UnusedDir(p.Spec.OutputDir + "-find-lr"), Runner: runner},
		Space:  Space{rates},
		Search: Grid,
	}
	s, err := open(ctx, env, p, cfg, shortRun(p.Spec.WarmupSteps)...)
	if err != nil {
		return nil, err
	}
	if err := s.search(ctx); err != nil {
		return nil, err
	}

	best := s.table.Rows[0].Settings
	env.Note(s.table.table(s.Metric).String() + "\ntraining with " + best[0])

	recipe, err := trial.Vary(p.Recipe, best...)
	if err != nil {
		return nil, err
	}
	if err := s.Publish(&s.table); err != nil {
		return nil, err
	}
	return carillon.NewPlan(ctx, env, recipe)
}

// checkUnused returns an error if dir holds an earlier run. Train would refuse it too, but only after all trials.
func checkUnused(dir string) error {
	if !run.Is(dir) {
		return nil
	}

	earlier, err := run.Open(dir)
	if err == nil && earlier.HasTrained() {
		err = job.BadInput(fmt.Errorf("%s %w", dir, carillon.ErrDirInUse))
	}
	if err != nil {
		return fmt.Errorf("%w; choose another output_dir, or remove it", err)
	}
	return nil
}

// shortRun returns the changes that shorten a job to rateSteps steps.
func shortRun(warmupSteps int) []string {
	changes := []string{fmt.Sprint("max_steps=", rateSteps), "eval_steps=0", "load_best_model_at_end=false", "early_stopping_patience=0"}
	if warmupSteps > 0 {
		changes = append(changes, fmt.Sprint("warmup_steps=", min(warmupSteps, rateSteps/10)))
	}
	return changes
}
