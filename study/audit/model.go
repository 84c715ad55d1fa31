package audit

import (
	"cmp"
	"context"
	"errors"

	"carillon"
	"carillon/eval"
	"carillon/predict"
	"carillon/study/trial"
)

// Subject names the model and the records of an audit.
type Subject struct {
	Model   string   // anything that carillon.Open takes
	File    string   // a file of records, with or without labels; "" for the validation set of the run in Model
	Changes []string // changes to the recipe's settings for reading the records, as key=value
	NoFolds bool     // audit the run's own model instead of the models of its cross-validation folds
	carillon.OpenOptions
}

// Model opens a model and its records, and audits the model. If s.File is empty and the run was cross-validated,
// it audits the out-of-fold predictions instead.
func Model(ctx context.Context, env carillon.Env, s Subject, o Options) (*Report, error) {
	folds, threshold, err := s.folds()
	if err != nil {
		return nil, err
	}
	if folds != nil {
		s.Threshold = cmp.Or(s.Threshold, threshold)
		open := func(fold string) (*predict.Model, *eval.Data, error) { return s.open(ctx, env, fold) }
		return runFolds(ctx, s.Model, folds, open, o)
	}

	m, d, err := s.open(ctx, env, s.Model)
	if err != nil {
		return nil, err
	}
	defer m.Close()

	return Run(ctx, m, d, o)
}

// folds returns the directories of the run's cross-validation folds, or nil if the model itself is to be audited.
//
// It also returns the decision threshold that the recipe sets, or 0. The run may have tuned a threshold of its own,
// but that one is not used. It was tuned on some of the examples on which the folds are now evaluated, so it would
// make the results look too good.
func (s Subject) folds() (folds []string, threshold float64, err error) {
	if s.File != "" || s.NoFolds {
		return nil, 0, nil
	}

	r, err := carillon.OpenRun(s.Model)
	if err != nil {
		return nil, 0, err
	}
	recipe, err := r.Settings()
	if err != nil {
		return nil, 0, err
	}
	if recipe, err = recipe.With(s.Changes...); err != nil {
		return nil, 0, err
	}

	folds, err = trial.FoldsOf(r)
	return folds, recipe.Spec().Threshold, err
}

// open opens a model, and reads the records to audit: s.File if it is set, and otherwise the run's validation set.
func (s Subject) open(ctx context.Context, env carillon.Env, model string) (*predict.Model, *eval.Data, error) {
	e := eval.Evaluation{Data: model, Changes: s.Changes, OpenOptions: s.OpenOptions}
	if s.File != "" {
		e.Models = []predict.NamedModel{{Path: model}}
		e.Data = s.File
	}

	source, models, err := e.Open(ctx, env)
	if err != nil {
		return nil, nil, err
	}

	source.LabelsOptional = true
	d, err := source.Read(ctx, models[0])
	if err != nil {
		return nil, nil, errors.Join(err, models[0].Close())
	}
	return models[0], d, nil
}
