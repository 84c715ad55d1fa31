package trial

import (
	"context"

	"carillon"
	"carillon/run"
)

// planAsWritten plans the recipe with changes, on its own data and not on that of the trials.
func (s *Series) planAsWritten(ctx context.Context, folder string, changes []string) (*carillon.Plan, error) {
	recipe, err := s.recipe(folder, changes)
	if err != nil {
		return nil, err
	}
	return carillon.NewPlan(ctx, s.env, recipe)
}

// WriteBest writes the recipe with changes and all other settings to best.yaml, and returns that path.
func (s *Series) WriteBest(ctx context.Context, changes []string) (string, error) {
	p, err := s.planAsWritten(ctx, "best", changes)
	if err != nil {
		return "", err
	}

	best, err := p.With("store=")
	if err != nil {
		return "", err
	}

	name, err := run.WriteRecipe(s.Dir, "best", best.Recipe, best.Spec)
	return s.Path(name), err
}

// TrainWinner trains the recipe with changes on its own data. It returns the run's directory, and its score on the
// recipe's test_datasets if there are any.
func (s *Series) TrainWinner(ctx context.Context, changes []string) (dir string, test *Score, err error) {
	p, err := s.planAsWritten(ctx, "winner", changes)
	if err != nil {
		return "", nil, err
	}
	s.Note("the winner, on the recipe's own data")
	_, outcomes, err := s.train(ctx, p, 0)
	if err != nil || p.Spec.TestDatasets == nil {
		return p.Spec.OutputDir, nil, err
	}
	if err := s.addUntuned(ctx, p, outcomes); err != nil {
		return "", nil, err
	}
	score, err := scoreOf(s.Metric, []*carillon.Result{outcomes})
	return p.Spec.OutputDir, &score, err
}
