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
	validation, err := p.corpus.Validation(ctx)
	if err != nil {
		return err
	}
	if validation == nil || (p.Spec.ReinitWeights && !p.Spec.IsFork()) {
		return nil
	}

	for _, text := range lineage.LeaksBefore(ctx, env, p.Spec, validation) {
		p.warn(text)
	}
	return ctx.Err()
}
