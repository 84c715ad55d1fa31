package eval

import (
	"context"
	"fmt"
	"slices"

	"carillon/data"
	"carillon/data/schema"
	"carillon/job"
	"carillon/predict"
	"carillon/run"
)

// ReadWatched reads a file that the recipe key `watch` lists. It needs no loaded model. spec must be resolved.
// It fails if the records are for another task.
func ReadWatched(ctx context.Context, env run.Env, spec job.Spec, file string) (*Data, error) {
	if spec.TaskType.PredictsTokens() {
		return readWatchedTexts(ctx, env, spec, file)
	}

	r := reader{
		Reader: predict.Reader{Env: env, Task: spec.TaskType, Labels: spec.Labels, Input: spec.Input},
		name:   "the model",
	}

	d, err := r.readFile(ctx, job.Dataset{Path: file}, "on_bad_row="+spec.OnBadRow)
	if err != nil {
		return nil, job.NotFixable(err)
	}
	if len(d.Examples) == 0 {
		return nil, job.BadInput(fmt.Errorf("%s has no complete record", file))
	}

	_, err = r.taskOf(d)
	return d, job.BadInput(err)
}

func readWatchedTexts(ctx context.Context, env run.Env, spec job.Spec, file string) (*Data, error) {
	watched, err := data.ReadWatched(ctx, spec, file, env)
	if err != nil {
		return nil, job.BadInput(err)
	}
	for _, note := range watched.Notes {
		env.Note(note)
	}

	d := &Data{Examples: watched.Examples}
	d.settings.Input = spec.Input
	if watched.Source == nil {
		return d, nil
	}
	return d, d.addLeftOut(*watched.Source)
}

// hasPrompts reports whether a language model can answer some of the records.
func (d *Data) hasPrompts() bool {
	return slices.ContainsFunc(d.Examples, func(x schema.Example) bool {
		_, _, _, ok := x.Question()
		return ok
	})
}
