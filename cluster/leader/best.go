package leader

import (
	"carillon/checkpoint"
	"carillon/cluster/ledger"
	"carillon/job"
)

// nextEvaluation returns the evaluation that the ledger must record next before the complete checkpoint c, or nil
// (cluster/PROTOCOL.md#only-a-new-best-is-saved). Evaluations after an early stop are ignored.
func nextEvaluation(j *ledger.Job, s job.Spec, c *ledger.Checkpoint) *checkpoint.Eval {
	best := j.BestSoFar
	if c.Generation != j.Generation || s.StopsEarly(best.Since) {
		return nil
	}

	// The nodes have passed this evaluation without a commit, so it is no new best. A tie with the best one says just that.
	if step, ok := best.NextBefore(c.Step, s); ok {
		return &checkpoint.Eval{Step: step, Counters: best.Best.Counters}
	}

	if c.Eval != nil && c.Step > best.Step && s.CountsForBest(c.Step, j.Info.Steps) {
		return c.Eval
	}
	return nil
}
