package trial

import (
	"context"

	"carillon"
	"carillon/run"
)

// planAsWritten plans the user's recipe with only the given changes. It omits the changes that the series applies to
// every trial, such as the split into folds, so the recipe keeps its own validation and test sets.
func (s *Series) planAsWritten(ctx context.Context, subdir string, changes []string) (*carillon.Plan, error) {
	recipe, err := s.recipe(subdir, changes)
	if err != nil {
		return nil, err
	}
	return carillon.NewPlan(ctx, s.env, recipe)
}

// WriteBest applies changes, the winning trial's key=value overrides, to the user's recipe, and writes the resolved recipe to
// best.yaml. It returns the file's path.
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

// TrainWinner trains the user's recipe on its original data split, with the winning trial's overrides in changes. It returns
// the run's directory, and its score on the recipe's test_datasets if there are any.
func (s *Series) TrainWinner(ctx context.Context, changes []string) (dir string, test *Score, err error) {
	p, err := s.planAsWritten(ctx, "winner", changes)
	if err != nil {
		return "", nil, err
	}

	s.Note("the winner, on the recipe's own data")
	_, outcomes, err := s.train(ctx, p, 0)
	if err != nil {
		return p.Spec.OutputDir, nil, err
	}
	if p.Spec.TestDatasets == nil || outcomes == nil { // Planning has warned if no test record fits.
		return p.Spec.OutputDir, nil, nil
	}

	if err := s.addUntuned(ctx, p, outcomes); err != nil {
		return "", nil, err
	}
	score, err := scoreOf(s.Metric, []*carillon.Result{outcomes})
	return p.Spec.OutputDir, &score, err
}
