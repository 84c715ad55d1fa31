// Package sweep searches for the best settings of a recipe: by grid, at random, or by successive halving.
//
// A sweep proceeds in rounds, called rungs. Each rung trains its trials for a fraction of their steps, and the best
// trials continue from their checkpoints. The Config and the recipe's seed determine the trials and the rungs. The
// ranking depends only on scores and validation losses, never on timing. The winner therefore has the same weights
// as if its recipe were trained alone, and the results are the same on any number of machines.
//
// The recipe's test_datasets are not used for selection. The trials hold out some training examples instead, and
// only the winner is trained on all examples and scored on the test set.
//
// A trial loses if it diverges or has invalid settings, and its row says why. Any other error ends the sweep,
// because a broken machine must not decide the result. Each score is saved immediately, so a resumed sweep does not
// repeat finished work.
package sweep

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"carillon"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/run"
	"carillon/study/trial"
)

// Config says what to try, and where.
type Config struct {
	// Config.Dir defaults to the recipe's output_dir followed by -sweep. Config.TimeLimit must be 0.
	trial.Config

	Space  Space
	Search string // Halving (the default), Grid or Random

	// Budget limits the total training of all trials, in full runs: 1 is one trial trained to its end. If it is 0, a
	// space with ranges gets about twelve trials. Successive halving then has one full run for every three trials.
	Budget float64
}

// fixedKeys are the recipe keys that define the validation set and the task. If they differed between trials, the
// scores would not be comparable.
var fixedKeys = []string{
	"val_set_size", "test_datasets", "split_by", "group_by", "split_seed", "num_folds", "fold", "eval_examples",
	"labels", "task_type",
}

// Validate returns the first mistake in a Config that does not depend on the recipe.
func (c Config) Validate() error {
	switch {
	case !slices.Contains([]string{"", Halving, Grid, Random}, c.Search):
		return fmt.Errorf("search %q: expected %s, %s or %s", c.Search, Halving, Grid, Random)
	case c.Budget != 0 && !(c.Budget >= 2 && c.Budget <= maxTrials):
		return fmt.Errorf("budget %v: expected a number of full runs from 2 to %d", c.Budget, maxTrials)
	case len(c.Space) == 0:
		return errors.New("there is nothing to try")
	case c.TimeLimit != 0:
		return errors.New("a sweep has no time limit, because its table must not depend on the speed of a machine")
	}

	for i, d := range c.Space {
		key, _, _ := strings.Cut(d.Key, ".")
		switch {
		case slices.ContainsFunc(c.Space[:i], func(other Dimension) bool { return other.Key == d.Key }):
			return fmt.Errorf("%s is named twice; put all its values in one list", d.Key)
		case slices.Contains(fixedKeys, key):
			return fmt.Errorf("%s decides what is measured, so it must be the same in all trials", d.Key)
		case !recipe.IsInIdentity(key):
			return fmt.Errorf("%s does not change what is trained, so all trials would be equal", d.Key)
		}
	}

	_, _, err := c.Space.withoutSeeds()
	return err
}

// sweep is a search in progress.
type sweep struct {
	*trial.Series
	table Table
}

// Run starts or resumes a sweep. It returns an error if no trial can be trained.
func Run(ctx context.Context, env carillon.Env, p *carillon.Plan, cfg Config) (*Table, error) {
	s, err := open(ctx, env, p, cfg, withoutTestSet(p)...)
	if err != nil {
		return nil, err
	}

	if err := s.search(ctx); err != nil {
		return nil, err
	}
	if err := s.trainWinner(ctx); err != nil {
		return nil, err
	}
	return &s.table, s.Publish(&s.table)
}

// withoutTestSet returns recipe changes that replace test_datasets by a validation split of the training data, so
// that the test set does not influence which trial wins.
func withoutTestSet(p *carillon.Plan) []string {
	if p.Spec.TestDatasets == nil {
		return nil
	}

	report := p.Report()
	split := recipe.Split{Examples: report.Examples, MeanTokens: report.Tokens / max(1, report.Examples)}
	size := cmp.Or(split.ValidationSize(), 0.2)
	return []string{"test_datasets=[]", fmt.Sprint("val_set_size=", size)}
}

// open plans a sweep, prepares its directory, and loads any saved progress. common lists recipe changes for all trials.
func open(ctx context.Context, env carillon.Env, p *carillon.Plan, cfg Config, common ...string) (_ *sweep, err error) {
	cfg.Search = cmp.Or(cfg.Search, Halving)
	cfg.Dir = cmp.Or(cfg.Dir, p.Spec.OutputDir+"-sweep")
	if err := cfg.Validate(); err != nil {
		return nil, job.BadInput(err)
	}

	question := fmt.Sprintf("%s of %v with budget %v", cfg.Search, cfg.Space, cfg.Budget)
	var seeds []string
	cfg.Space, seeds, _ = cfg.Space.withoutSeeds() // Validate has already checked the seeds
	candidates, rungs, err := cfg.schedule(p.Spec.Seed)
	if err != nil {
		return nil, job.BadInput(err)
	}

	if err := cfg.Space.check(p.Recipe, candidates); err != nil {
		return nil, job.BadInput(err)
	}
	if _, err := p.Recipe.With(seeds...); err != nil {
		return nil, job.BadInput(err)
	}

	// Some methods fit a linear model in one go, without training steps. Such a trial cannot pause halfway, so all
	// trials run to their end in a single rung.
	variesMethod := slices.ContainsFunc(cfg.Space, func(d Dimension) bool { return d.Key == "method" })
	if p.Steps() == 0 && !variesMethod {
		rungs = singleRung(len(candidates))
	}

	s := &sweep{table: newTable(p, cfg, candidates, rungs)}
	s.table.Seeds = seeds
	s.Series, err = trial.Open(ctx, env, p, cfg.Config, question, common...)
	if err != nil {
		return nil, err
	}
	return s, s.loadProgress()
}

// check validates the recipe of each candidate, so that mistakes are found before anything is trained.
func (s Space) check(recipe carillon.Recipe, candidates []settings) error {
	for _, values := range candidates {
		changes := s.changes(values)
		if err := checkChanges(recipe, changes); err != nil {
			return fmt.Errorf("the trial with %s: %w", strings.Join(changes, " "), err)
		}
	}
	return nil
}

func checkChanges(recipe carillon.Recipe, changes []string) error {
	changed, err := recipe.With(changes...)
	if err != nil {
		return err
	}
	return changed.Validate()
}

// progressFile stores the scores so far, so that an interrupted sweep can resume.
const progressFile = "progress.json"

func (s *sweep) loadProgress() error {
	var saved []Row
	found, err := s.Load(progressFile, &saved)
	if err != nil {
		return err
	}
	if !found {
		return nil
	}

	isSameTrial := func(a, b Row) bool {
		return a.Trial == b.Trial && slices.Equal(a.Settings, b.Settings) && len(a.Rungs) <= len(s.table.Rungs)
	}
	if !slices.EqualFunc(saved, s.table.Rows, isSameTrial) {
		return job.BadInput(fmt.Errorf("%s has the trials of a different sweep: choose another output directory, or remove it",
			s.Path(progressFile)))
	}

	for _, row := range saved {
		for i := range row.Rungs {
			s.Adopt(&row.Rungs[i].Score)
		}
	}

	s.table.Rows = saved
	return nil
}

// search trains the rungs, and sorts the rows, the best first.
func (s *sweep) search(ctx context.Context) error {
	s.Note(fmt.Sprintf("%s; %s decides", describeRungs(s.table.Rungs), s.Metric.Name))
	for rung := range s.table.Rungs {
		if err := s.trainRung(ctx, rung); err != nil {
			return err
		}
		for _, row := range s.table.unrankLeaks(rung) {
			s.Note(row.describe(s.Metric))
		}
	}

	s.table.sort()
	winner := s.table.Rows[0]
	losers := s.table.Rows[1:]
	if winner.Failed != "" {
		return job.BadInput(fmt.Errorf("no trial can be trained to its end; %s: %s", winner.Trial, winner.Failed))
	}
	return s.removeCheckpoints(losers)
}

// trainRung trains the trials that have qualified for a rung. It skips those that completed it before a resume.
func (s *sweep) trainRung(ctx context.Context, rung int) error {
	var rows []*Row
	var trials []trial.Trial
	for _, row := range s.table.entrants(rung) {
		switch {
		case len(row.Rungs) > rung || row.Failed != "":
			continue
		case rung > 0 && row.Rungs[rung-1].Ended:
			// The trial has nothing left to train, because of early stopping or a method without training steps. Its
			// previous score also counts for this rung.
			row.Rungs = append(row.Rungs, row.Rungs[rung-1])
		default:
			rows = append(rows, row)
			trials = append(trials, s.trialsOf(*row, s.table.Rungs[rung].Until)...)
		}
	}

	endQueue := s.Queue(ctx, trials...)
	defer endQueue()

	for _, row := range rows {
		if err := s.advance(ctx, row, rung); err != nil {
			return err
		}
	}
	return nil
}

// advance trains a trial until the end of a rung.
func (s *sweep) advance(ctx context.Context, row *Row, rung int) error {
	r, err := s.runSeeds(ctx, *row, s.table.Rungs[rung].Until)
	switch {
	case trial.IsBadSetting(err):
		row.Failed = err.Error()
	case err != nil:
		return fmt.Errorf("%s: %w", row.Trial, err)
	default:
		if err := s.table.checkComparable(row, r.Score); err != nil {
			return err
		}
		row.add(r)
	}

	s.Note(row.describe(s.Metric))
	return s.Save(progressFile, s.table.Rows)
}

// removeCheckpoints deletes the checkpoints of the losing trials. Their exported results stay.
func (s *sweep) removeCheckpoints(losers []Row) (err error) {
	for _, row := range losers {
		for _, t := range s.trialsOf(row, 0) {
			for fold := range s.Folds + 1 {
				store := filepath.Join(s.Path(trial.FoldDir(t.Name, fold)), run.StoreDir)
				err = errors.Join(err, os.RemoveAll(store))
			}
		}
	}
	return err
}

// trainWinner saves the winner's recipe. If the trials did not use the recipe's own data split, because of folds or
// a test set, it trains the winner again with that split.
func (s *sweep) trainWinner(ctx context.Context) (err error) {
	// If the winning settings were trained with several seeds, take the first seed's run. Picking the best seed
	// would select a lucky run, whose score is too optimistic.
	best := s.trialsOf(s.table.Rows[0], 0)[0]
	w := &s.table.Winner
	hasTest := s.Plan.Spec.TestDatasets != nil
	if w.Recipe, err = s.WriteBest(ctx, best.Changes); err != nil {
		return err
	}

	w.Run = s.Path(best.Name)
	if s.Folds > 0 || hasTest {
		if w.Run, w.Test, err = s.TrainWinner(ctx, best.Changes); err != nil {
			return fmt.Errorf("the winner: %w", err)
		}
	}

	r, err := carillon.OpenRun(w.Run)
	if err != nil {
		return err
	}
	w.SHA256 = r.AdapterSHA256
	w.TestChooses = hasTest && r.BestStep > 0
	return nil
}
