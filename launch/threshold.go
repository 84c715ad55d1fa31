package launch

import (
	"cmp"
	"context"
	"fmt"

	"carillon/eval"
	"carillon/job"
	"carillon/predict"
)

// lacksThreshold reports whether the result should have a threshold, and has none yet.
func (e *evaluator) lacksThreshold() bool {
	return e.spec.TaskType.HasThreshold(e.spec.Labels) && e.run.Threshold == 0
}

// storeThreshold writes a threshold into the result m. Call it before the reference is written, which holds the hashes
// of the files.
func (e *evaluator) storeThreshold(m *predict.Model, threshold float64, chosenOn string) error {
	if !e.lacksThreshold() {
		return nil
	}
	if err := m.StoreThreshold(threshold); err != nil {
		return err
	}

	e.run.Threshold = threshold
	if e.spec.ChoosesThreshold() && threshold != job.DefaultThreshold {
		e.env.Note(fmt.Sprintf("the threshold %g was chosen on %s, and is stored with the model", threshold, chosenOn))
	}
	return nil
}

// ensureThreshold stores the threshold of a result that was not evaluated.
func (e *evaluator) ensureThreshold(ctx context.Context) {
	if !e.lacksThreshold() {
		return
	}

	err := e.withResult(ctx, func(ctx context.Context, m *predict.Model) error {
		if !e.spec.ChoosesThreshold() {
			return e.storeThreshold(m, cmp.Or(e.spec.Threshold, job.DefaultThreshold), "")
		}

		kept, err := e.examples(ctx)
		if err != nil {
			return err
		}
		threshold, err := eval.ChooseThreshold(ctx, m, e.spec, kept.trainingSample)
		if err != nil {
			return err
		}
		return e.storeThreshold(m, threshold, "training examples, for lack of validation scores")
	})
	if err != nil {
		e.keepWarning("the model's threshold is not set: " + err.Error())
	}
}
