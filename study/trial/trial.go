// Package trial trains variants of one recipe, and scores them on the same validation examples. Folds, learning curves,
// comparisons of methods and sweeps are lists of trials.
//
// A trial is the recipe with some keys changed. It is an ordinary job with its own run directory, so on any Runner
// it produces the same weights as that recipe trained alone. A cross-validated trial has one job per fold. A trial
// can pause after a fraction of its steps, and continue later.
//
// An interrupted Series is opened again with Resume. Its finished runs are only evaluated, and the others continue
// from their checkpoints. IsBadSetting distinguishes errors in a trial's settings from failures of a machine.
package trial

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"carillon"
	"carillon/eval"
	"carillon/job"
	"carillon/predict"
	"carillon/run"
)

// Trial is a variant of a recipe.
type Trial struct {
	Name    string   // the name of the trial's subdirectory
	Changes []string // recipe changes, as key=value
	Until   float64  // the fraction of the steps after which the trial pauses; 0 for no pause
}

// Result is a trial that has ended or paused.
type Result struct {
	Score
	Plan  *carillon.Plan  // the first fold's plan
	Steps uint64          // the planned number of steps, summed over the folds
	Runs  []*carillon.Run // one run per fold
}

// Paused reports whether the trial has steps left.
func (r Result) Paused() bool {
	return slices.ContainsFunc(r.Runs, func(r *carillon.Run) bool { return r.State == job.Paused })
}

// IsBadSetting reports whether an error of Run follows from the trial's settings: they do not fit the data or the model,
// or the training diverges.
func IsBadSetting(err error) bool {
	_, refused := errors.AsType[planError](err)
	return refused || errors.Is(err, carillon.ErrNotFinite)
}

// planError marks an error that a trial's settings have caused.
type planError struct{ error }

func (e planError) Unwrap() error { return e.error }

// Run trains a trial, or continues it, and scores it.
func (s *Series) Run(ctx context.Context, t Trial) (r Result, err error) {
	r.Score, err = s.Measure(ctx, t, func(p *carillon.Plan) (*carillon.Result, error) {
		s.Note(describe(t, p.Spec.Data))
		for _, text := range p.Report().ModelWarnings {
			s.env.Emit(run.Warning{Text: text})
		}

		ended, outcomes, err := s.train(ctx, p, t.Until)
		r.Plan = cmp.Or(r.Plan, p)
		r.Steps += p.Steps()
		r.Runs = append(r.Runs, ended)
		if err != nil {
			return nil, err
		}

		err = s.addUntuned(ctx, p, outcomes)
		return outcomes, err
	})
	return r, err
}

func describe(t Trial, split job.Data) string {
	text := t.Name
	if split.NumFolds > 0 {
		text += fmt.Sprintf(", fold %d of %d", split.Fold, split.NumFolds)
	}
	return strings.TrimPrefix(text, ", ")
}

// Measure calls evaluate with the plan of each fold of a trial, and returns the combined score.
func (s *Series) Measure(ctx context.Context, t Trial, evaluate func(*carillon.Plan) (*carillon.Result, error)) (Score, error) {
	var folds []*carillon.Result
	for fold := s.firstFold(); fold <= s.Folds; fold++ {
		p, err := s.planOf(ctx, t, fold)
		if err != nil {
			return Score{}, err
		}
		outcomes, err := evaluate(p)
		if err != nil {
			return Score{}, err
		}
		folds = append(folds, outcomes)
	}
	return scoreOf(s.Metric, folds)
}

// FoldDir returns the directory of a trial's fold, relative to the series. Fold 0 gives the trial's directory.
func FoldDir(trial string, fold int) string {
	if fold == 0 {
		return trial
	}
	return filepath.Join(trial, fmt.Sprint("fold-", fold))
}

// planOf plans one fold of a trial. fold is 0 without cross-validation.
func (s *Series) planOf(ctx context.Context, t Trial, fold int) (*carillon.Plan, error) {
	changes := slices.Concat(s.common, t.Changes)
	if fold > 0 {
		changes = append(changes, fmt.Sprint("fold=", fold))
	}

	recipe, err := s.recipe(FoldDir(t.Name, fold), changes)
	if err != nil {
		return nil, planError{error: err}
	}

	p, err := s.planJob(ctx, recipe)
	if _, isBad := errors.AsType[*carillon.InputError](err); isBad && ctx.Err() == nil {
		return nil, planError{error: err}
	}
	return p, err
}

// train trains one job for a fraction of its steps, and evaluates it.
func (s *Series) train(ctx context.Context, p *carillon.Plan, until float64) (r *carillon.Run, outcomes *carillon.Result, err error) {
	isSubmitted := s.submitFrom(ctx, p)
	earlier := resumeIfBegun(p)
	if isScored(earlier) {
		outcomes, err = s.Evaluate(ctx, p, earlier.Export, eval.Options{})
		return earlier, outcomes, err
	}

	o := carillon.TrainOptions{
		Answers:          s.Answers,
		NoBaselines:      true,
		NoDiagnostics:    true,
		PauseAfter:       pauseOf(p, until),
		ExportAtDeadline: s.TimeLimit > 0,
	}
	o.Runner = s.runnerFor(p, earlier.Steps, o.PauseAfter)
	o.OnResult = func(evaluation *carillon.Result) {
		outcomes = evaluation
	}

	// A cluster enforces the time limit itself. A local job gets it as a deadline.
	limited := ctx
	if _, inCluster := o.Runner.(carillon.Cluster); inCluster {
		c := s.cluster()
		c.Attach = isSubmitted
		o.Runner = c
	} else if s.TimeLimit > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, s.TimeLimit)
		defer cancel()
	}

	r, err = carillon.Train(limited, s.env, p, o)
	if err != nil {
		switch {
		case ctx.Err() != nil:
			return r, outcomes, err
		case limited.Err() != nil:
			return r, outcomes, fmt.Errorf("no step was completed within the budget of %v", s.TimeLimit)
		case errors.Is(err, carillon.ErrStopped):
			return r, outcomes, fmt.Errorf("job %s was stopped after step %d, by a user or its time limit", r.Job, r.Steps)
		}
		return r, outcomes, err
	}

	// Train can succeed without an evaluation, but a trial needs one for its score.
	if outcomes == nil && p.Report().Validation > 0 {
		if ctx.Err() != nil {
			return r, nil, ctx.Err()
		}
		return r, nil, fmt.Errorf("%s is not evaluated: %s", r.Dir, r.NotEvaluated)
	}

	// The run has scored itself by its own loss, which may count other tokens than the recipe's.
	hasValidationSet := outcomes != nil || p.Spec.TestDatasets != nil
	if hasValidationSet && !reflect.DeepEqual(p.Spec, s.scoring(p)) {
		outcomes, err = s.Evaluate(ctx, p, r.Export, eval.Options{})
	}
	return r, outcomes, err
}

// scoring returns the settings with which a trial is evaluated.
func (s *Series) scoring(p *carillon.Plan) job.Spec {
	return eval.ScoredLike(p.Spec, s.Plan.Spec)
}

// resumeIfBegun sets p.Resume if the plan's output directory holds a run. It returns that run, or an empty one.
func resumeIfBegun(p *carillon.Plan) *carillon.Run {
	earlier, err := carillon.OpenRun(p.Spec.OutputDir)
	p.Resume = err == nil
	return cmp.Or(earlier, &carillon.Run{})
}

func isScored(r *carillon.Run) bool { return r.State == job.Finished && r.Scores != nil }

// pauseOf returns the step at which a fraction of a plan's own steps is done, or 0 if the job should not pause.
func pauseOf(p *carillon.Plan, fraction float64) uint64 {
	inherited := p.Spec.Fork.Step
	step := inherited + max(1, uint64(fraction*float64(p.Steps()-inherited)))
	pausesBeforeEnd := fraction > 0 && step < p.Steps()
	if !pausesBeforeEnd {
		return 0
	}
	return step
}

// runnerFor returns the Runner for a job that has completed the step done, and is to pause after the step pause, or
// to run to its end if pause is 0. A local runner may be set up to inject failures at certain steps (drills). Those
// outside the steps that are about to be trained are removed.
func (s *Series) runnerFor(p *carillon.Plan, done, pause uint64) carillon.Runner {
	local, isLocal := s.Runner.(carillon.Local)
	switch {
	case p.Spec.IsFitted():
		return carillon.Local{}
	case !isLocal:
		return s.Runner
	}

	local.Drills = slices.DeleteFunc(slices.Clone(local.Drills), func(d job.Drill) bool {
		return d.Step <= done || (pause > 0 && d.Step > pause)
	})
	return local
}

// Evaluate evaluates a model on a plan's validation set, with the options that the series' metric needs.
func (s *Series) Evaluate(ctx context.Context, p *carillon.Plan, model string, o eval.Options) (*carillon.Result, error) {
	corpus, err := p.Corpus(ctx, s.env)
	if err != nil {
		return nil, err
	}
	validation, err := eval.Validation(ctx, corpus, s.scoring(p))
	if err != nil {
		return nil, err
	}

	if model != p.Spec.BaseModel {
		if o.Trained, err = p.TrainedValidation(ctx, s.env); err != nil {
			return nil, err
		}
	}

	open := carillon.OpenOptions{Base: model}
	if model == p.Spec.BaseModel {
		// Load the base model as training does.
		open.BaseBits = p.Spec.BaseBits()
		open.Task = p.Spec.TaskType
	}
	models, err := predict.OpenAll(ctx, s.env, open, nil)
	if err != nil {
		return nil, err
	}
	m := models[0]
	defer m.Close()

	o.FeatureCache = run.FeatureCache(p.Spec)
	o.CrossFit = true
	return eval.EvaluateData(ctx, m, validation, o.For(s.Metric, s.Answers))
}
