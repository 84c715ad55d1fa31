package finish

import (
	"context"
	"errors"

	"carillon/predict"
)

// ensureReference writes the trained model's verify.json, if the evaluation has not written it already. Like
// predict.WriteReference, it falls back to writing only the hashes.
func (e *evaluator) ensureReference(ctx context.Context) error {
	if e.wroteReference {
		return nil
	}

	e.Env.Progress("computing the probes", 0, 0)
	if err := e.withResult(ctx, e.writeReference); err != nil {
		if errors.Is(err, e.tooSlow) {
			err = errors.New("the submitting machine has not run the model")
		}

		e.keepWarning(predict.NoProbesWarning(err))
		return predict.WriteHashes(e.Run.Export, err)
	}
	return nil
}

func (e *evaluator) writeReference(ctx context.Context, m *predict.Model) error {
	return predict.Prober{Model: m, Probes: e.Files.probes}.WriteReference(ctx)
}
