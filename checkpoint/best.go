package checkpoint

import (
	"encoding/json"
	"fmt"

	"carillon/allreduce"
	"carillon/job"
)

// BestSoFar tracks the evaluation with the lowest validation loss (see job.Spec.TracksBest). Losses are compared as
// fixed-point integers, so every node picks the same evaluation.
type BestSoFar struct {
	Step  uint64 `json:"step"`           // step of the newest evaluation considered, or 0 if there is none
	Best  Eval   `json:"best"`           // the lowest validation loss; the earliest if several are equal
	Since int    `json:"since"`          // number of evaluations after the best one
	Name  string `json:"name,omitempty"` // name of the checkpoint with the best state, once it is complete
}

// After returns b updated with the evaluation e, which must be of a later step.
func (b BestSoFar) After(e Eval) BestSoFar {
	if b.Step > 0 && !e.better(b.Best) {
		b.Step = e.Step
		b.Since++
		return b
	}
	return BestSoFar{Step: e.Step, Best: e}
}

// better reports whether e has a lower loss than other. All evaluations of a job use the same examples, so their
// summed losses can be compared. The evaluation with fewer non-finite losses is always the better one.
func (e Eval) better(other Eval) bool {
	bad := e.Counters[allreduce.BadLoss]
	otherBad := other.Counters[allreduce.BadLoss]
	if bad != otherBad {
		return bad < otherBad
	}

	return e.Counters[allreduce.Loss] < other.Counters[allreduce.Loss]
}

// ExportsBest reports whether the job's result is its best checkpoint (m.BestSoFar) instead of its newest one, m.
// That is the case if any of these holds:
//   - The recipe sets load_best_model_at_end.
//   - m has more non-finite losses than the best checkpoint.
//   - m's mean loss exceeds the best one by more than max_loss_increase. This does not apply to a job that is judged
//     by a different metric, because that metric may have improved.
func (m Manifest) ExportsBest() (bool, error) {
	if m.BestSoFar == nil {
		return false, nil
	}

	var spec job.Spec
	if err := json.Unmarshal(m.Spec, &spec); err != nil {
		return false, fmt.Errorf("manifest: spec: %w", err)
	}

	if spec.LoadBestModelAtEnd {
		return true, nil
	}
	if m.Eval == nil {
		return false, nil
	}

	last := *m.Eval
	best := m.BestSoFar.Best
	if last.Counters[allreduce.BadLoss] > best.Counters[allreduce.BadLoss] {
		return true, nil
	}
	if !spec.IsJudgedByLoss() {
		return false, nil
	}

	return last.Counters.MeanLoss()-best.Counters.MeanLoss() > spec.MaxLossIncrease, nil
}
