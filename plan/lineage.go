package plan

import (
	"context"
	"strings"

	"carillon/run"
	"carillon/run/lineage"
)

// inheritSplit gives a job that starts from a run's result the validation set of that run.
func (p *Plan) inheritSplit(context.Context, run.Env) error {
	completed, inherited, err := lineage.Inherit(p.Recipe)
	if err != nil {
		return err
	}

	p.Recipe = completed
	if inherited != nil {
		p.notes = append(p.notes, "from the run that it continues, the job inherits "+strings.Join(inherited, " "))
	}
	return nil
}

// noteLeaks warns if the model that the job starts from was trained on its validation examples.
func (p *Plan) noteLeaks(ctx context.Context, env run.Env) error {
	leaks, err := p.findLeaks(ctx, env)
	for _, text := range leaks.Warnings {
		p.warn(text)
	}
	return err
}

// TrainedValidation reports for each validation example whether this job, or a run that it starts from, trains on it.
func (p *Plan) TrainedValidation(ctx context.Context, env run.Env) ([]bool, error) {
	leaks, err := p.findLeaks(ctx, env)
	if err != nil {
		return nil, err
	}

	trained := p.corpus.TrainedValidation()
	for i, isTrained := range leaks.Trained {
		trained[i] = trained[i] || isTrained
	}
	return trained, nil
}

// findLeaks looks for the validation examples in the data of the runs that the job starts from, once.
func (p *Plan) findLeaks(ctx context.Context, env run.Env) (lineage.Leaks, error) {
	corpus, err := p.Corpus(ctx, env)
	if err != nil || p.leaks.Trained != nil {
		return p.leaks, err
	}

	validation, err := corpus.Validation(ctx)
	startsUntrained := p.Spec.ReinitWeights && !p.Spec.IsFork()
	if err != nil || validation == nil || startsUntrained {
		return p.leaks, err
	}

	leaks := lineage.FindLeaksBefore(ctx, env, p.Spec, validation)
	if ctx.Err() == nil {
		p.leaks = leaks
	}
	return leaks, ctx.Err()
}
