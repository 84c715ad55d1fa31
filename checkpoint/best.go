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

// NextBefore returns the step of the evaluation that follows those in b. ok is false if b is empty, or if there is none before the
// given step.
func (b BestSoFar) NextBefore(step uint64, spec job.Spec) (next uint64, ok bool) {
	if b.Step == 0 || spec.EvalSteps <= 0 {
		return 0, false
	}

	// A fork's parent may have evaluated other steps.
	interval := uint64(spec.EvalSteps)
	next = (max(b.Step, spec.Fork.Step)/interval + 1) * interval
	return next, next < step
}

// Needs reports whether the job needs the checkpoint of the evaluation e, because that is a new best, or stops the job early. b need not
// have the evaluations since the best one. If it lacks that one too, Needs may ask for a checkpoint too many, but never for one too few.
func (b BestSoFar) Needs(e Eval, spec job.Spec) bool {
	if e.Step > b.Step {
		if next, ok := b.NextBefore(e.Step, spec); ok {
			b.Since += int(e.Step-1-next)/spec.EvalSteps + 1
		}
		b = b.After(e)
	}

	stopsEarly := b.Step == e.Step && spec.StopsEarly(b.Since)
	return b.Best.Step == e.Step || stopsEarly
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
