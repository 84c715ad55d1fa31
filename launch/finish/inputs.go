package finish

import (
	"context"
	"fmt"

	"carillon/data"
	"carillon/data/schema"
	"carillon/eval"
	"carillon/job"
	"carillon/plan"
	"carillon/predict"
	"carillon/run"
)

// Files holds the files that a recipe names only for the evaluation.
type Files struct {
	probes  []predict.Probe // the test inputs whose outputs verify.json records
	watched []*eval.Data    // the datasets on which forgetting is measured, in the order of Spec.Watched
}

// ReadFiles reads the files in the recipe keys "probes" and "watch". Call it before training, so that an invalid file
// is rejected early.
func ReadFiles(ctx context.Context, env run.Env, spec job.Spec) (Files, error) {
	probes, err := predict.ReadProbes(ctx, env, spec.Probes, spec.TaskType, spec.Input)
	if err != nil {
		return Files{}, err
	}

	files := Files{probes: probes}
	for _, file := range spec.Watched() {
		d, err := eval.ReadWatched(ctx, env, spec, file)
		if err != nil {
			if ctx.Err() != nil {
				return Files{}, ctx.Err()
			}
			return Files{}, job.BadInput(fmt.Errorf("watch: %w", err))
		}
		files.watched = append(files.watched, d)
	}
	return files, nil
}

// Examples is the part of the dataset that stays in memory for the evaluation after training. The evaluation
// thus need not read the data files again, which may have changed in the meantime.
type Examples struct {
	validation     *eval.Data
	validationErr  error            // why validation could not be built
	trained        []bool           // for each validation example, whether the model was trained on it
	trainingSample []schema.Example // what the baselines are fitted to
	trainedOn      []int            // for each file of the recipe key watch, how many of its records were trained on

	validationTokens int                  // of the examples that are evaluated
	watched          []data.WatchedSample // what the nodes measure of each of these files
}

// KeepExamples takes what the evaluation needs from a plan's data, which may then be freed. It requires p.HasData().
func KeepExamples(ctx context.Context, env run.Env, p *plan.Plan, spec job.Spec, files Files) (*Examples, error) {
	corpus, err := p.Corpus(ctx, env)
	if err != nil {
		return nil, err
	}

	report := p.Report()
	kept := &Examples{validationTokens: report.ValidationTokens, watched: p.Watched()}
	if n := spec.EvalExamples; n > 0 && n < report.ValidationExamples {
		kept.validationTokens = report.ValidationTokens * n / report.ValidationExamples
	}

	if kept.trainingSample, err = eval.TrainingSample(ctx, corpus, spec); err != nil {
		return nil, err
	}
	kept.validation, kept.validationErr = eval.Validation(ctx, corpus, spec)

	if kept.trained, err = p.TrainedValidation(ctx, env); err != nil {
		return nil, err
	}

	for _, d := range files.watched {
		trained, err := corpus.Trained(ctx, d.Examples)
		if err != nil {
			return nil, err
		}
		kept.trainedOn = append(kept.trainedOn, data.CountMarked(trained))
	}
	return kept, ctx.Err()
}

// validation returns the validation examples.
func (j Job) validation(ctx context.Context) (*eval.Data, error) {
	kept, err := j.Examples(ctx)
	if err != nil {
		return nil, err
	}
	if kept.validationErr != nil {
		return nil, kept.validationErr
	}

	// Return a copy. An evaluation may cache its base model in the Data, which would keep that model in memory.
	validation := *kept.validation
	return &validation, nil
}
