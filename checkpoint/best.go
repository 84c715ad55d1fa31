package checkpoint

import (
	"encoding/json"
	"fmt"

	"carillon/allreduce"
	"carillon/job"
)

// BestSoFar is the best evaluation of a job so far (see job.Spec.TracksBest). It depends
// only on the evaluations and their order, because it compares integers.
type BestSoFar struct {
	Step  uint64 `json:"step"`           // step of the newest evaluation that counts; 0: none yet
	Best  Eval   `json:"best"`           // the lowest validation loss; the earliest if several are equal
	Since int    `json:"since"`          // number of evaluations after the best one
	Name  string `json:"name,omitempty"` // name of the checkpoint with the best state, once it is complete
}

// After returns the best so far after one more evaluation, of a later step.
func (b BestSoFar) After(e Eval) BestSoFar {
	if b.Step > 0 && !e.better(b.Best) {
		b.Step = e.Step
		b.Since++
		return b
	}
	return BestSoFar{Step: e.Step, Best: e}
}

// better reports whether e has a lower loss. All evaluations of a job use the same examples,
// so their sums can be compared. More lanes with a loss that is not finite are worse than
// any loss.
func (e Eval) better(than Eval) bool {
	bad := e.Counters[allreduce.BadLoss]
	thanBad := than.Counters[allreduce.BadLoss]
	return bad < thanBad || bad == thanBad && e.Counters[allreduce.Loss] < than.Counters[allreduce.Loss]
}

// ExportsBest reports whether the result of a job whose newest checkpoint is m is the checkpoint that m.BestSoFar names: always
// with load_best_model_at_end, and otherwise if m itself is clearly worse. It is if its mean loss is higher by more than
// max_loss_increase, unless the job is judged by another metric, which may have improved.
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
