package finish

import (
	"cmp"
	"context"
	"fmt"

	"carillon/eval"
	"carillon/job"
	"carillon/predict"
)

// lacksThreshold reports whether the trained model is a classifier that still needs its decision threshold.
func (e *evaluator) lacksThreshold() bool {
	return e.Spec.TaskType.HasThreshold(e.Spec.Labels) && e.Run.Threshold == 0
}

// storeThreshold saves a decision threshold in the files of the model m. chosenOn names the data that it was tuned
// on, for the user. Call it before verify.json is written, which holds the hashes of these files.
func (e *evaluator) storeThreshold(m *predict.Model, threshold float64, chosenOn string) error {
	if !e.lacksThreshold() {
		return nil
	}
	if err := m.StoreThreshold(threshold); err != nil {
		return err
	}

	e.Run.Threshold = threshold
	if e.Spec.ChoosesThreshold() && threshold != job.DefaultThreshold {
		e.Env.Note(fmt.Sprintf("the threshold %g was chosen on %s, and is stored with the model", threshold, chosenOn))
	}
	return nil
}

// ensureThreshold stores a decision threshold if the evaluation has not done so, as in a run without a validation
// set. If the threshold needs tuning, training examples are used.
func (e *evaluator) ensureThreshold(ctx context.Context) {
	if !e.lacksThreshold() {
		return
	}

	// A threshold that needs no tuning is stored even if this machine cannot run the model.
	if !e.Spec.ChoosesThreshold() {
		if err := e.storeGivenThreshold(); err != nil {
			e.keepWarning("the model's threshold is not set: " + err.Error())
		}
		return
	}

	err := e.withResult(ctx, func(ctx context.Context, m *predict.Model) error {
		kept, err := e.Examples(ctx)
		if err != nil {
			return err
		}
		threshold, err := eval.ChooseThreshold(ctx, m, e.Spec, kept.trainingSample)
		if err != nil {
			return err
		}
		return e.storeThreshold(m, threshold, "training examples, for lack of validation scores")
	})
	if err != nil {
		e.keepWarning("the model's threshold is not set: " + err.Error())
	}
}

func (e *evaluator) storeGivenThreshold() error {
	threshold := cmp.Or(e.Spec.Threshold, job.DefaultThreshold)
	if err := predict.WriteThreshold(e.Run.Export, threshold); err != nil {
		return err
	}

	e.Run.Threshold = threshold
	return nil
}
