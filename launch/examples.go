package launch

import (
	"context"
	"runtime/debug"

	"carillon/data/schema"
	"carillon/eval"
)

// keptExamples is the part of the dataset that stays in memory for the evaluation after training. The evaluation
// thus need not read the data files again, which may have changed in the meantime.
type keptExamples struct {
	validation     *eval.Data
	validationErr  error            // why validation could not be built
	trainingSample []schema.Example // what the baselines are fitted to
	trainedOn      []int            // for each file of the recipe key watch, how many of its records were trained on
}

// examples returns the examples for evaluating the job, and caches them. A resumed job may not have read its data
// files yet, and then does so at the first call.
func (t *training) examples(ctx context.Context) (*keptExamples, error) {
	if t.kept != nil {
		return t.kept, nil
	}

	if err := t.readSource(ctx); err != nil {
		return nil, err
	}
	corpus, err := t.plan.Corpus(ctx, t.env)
	if err != nil {
		return nil, err
	}

	kept := &keptExamples{}
	kept.validation, kept.validationErr = eval.Validation(corpus, t.spec)
	kept.trainingSample = eval.TrainingSample(corpus, t.spec)
	for _, d := range t.watched {
		kept.trainedOn = append(kept.trainedOn, corpus.CountTrained(d.Examples))
	}

	t.kept = kept
	return kept, nil
}

// validation returns the validation examples.
func (t *training) validation(ctx context.Context) (*eval.Data, error) {
	kept, err := t.examples(ctx)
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

// freeData frees the plan's records and tokens, except for the kept examples, and returns their memory to the system.
func (t *training) freeData(ctx context.Context) error {
	if _, err := t.examples(ctx); err != nil {
		return err
	}

	t.plan.FreeData()
	debug.FreeOSMemory()
	return nil
}
