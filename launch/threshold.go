package launch

import (
	"cmp"
	"context"
	"fmt"

	"carillon/eval"
	"carillon/job"
)

// lacksThreshold reports whether the result should have a threshold, and has none yet.
func (e *evaluator) lacksThreshold() bool {
	return e.spec.TaskType.HasThreshold(e.spec.Labels) && e.run.Threshold == 0
}

// storeThreshold writes a threshold into the result m. It must precede the reference, which has the hashes of the files.
func (e *evaluator) storeThreshold(m *eval.Model, threshold float64) error {
	if !e.lacksThreshold() {
		return nil
	}
	if err := m.StoreThreshold(threshold); err != nil {
		return err
	}

	e.run.Threshold = threshold
	if e.spec.ChoosesThreshold() && threshold != job.DefaultThreshold {
		e.env.Note(fmt.Sprintf("the threshold %g was chosen on the validation set, and is stored with the model", threshold))
	}
	return nil
}

// ensureThreshold stores the threshold of a result that was not evaluated.
func (e *evaluator) ensureThreshold(ctx context.Context) {
	if !e.lacksThreshold() {
		return
	}

	threshold := cmp.Or(e.spec.Threshold, job.DefaultThreshold)
	err := e.withResult(ctx, func(_ context.Context, m *eval.Model) error { return e.storeThreshold(m, threshold) })

	switch {
	case err != nil:
		e.keepWarning("the model's threshold is not set: " + err.Error())
	case e.spec.ChoosesThreshold():
		e.keepWarning("the model's threshold is 0.5, because only a validation set can choose one; " +
			"set threshold to that of a run with a validation set")
	}
}
