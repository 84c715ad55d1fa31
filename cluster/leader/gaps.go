package leader

import (
	"context"
	"fmt"
	"slices"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/ledger"
	"carillon/internal/timeouts"
)

// This file decides whether the nodes wait for a checkpoint before they save the next, and records the checkpoints that are
// missing because they did not (cluster/PROTOCOL.md#no-checkpoint-is-skipped-in-silence).

// obstacle is a reason why the nodes do not wait for a checkpoint.
type obstacle struct {
	reason string
	step   uint64 // the step that a node had reached when the obstacle was last seen
}

// isSaving reports whether a checkpoint is on its way to being committed, so that it is worth waiting for. step is that of the
// node that asks. Leader.mu is held.
func (s *jobState) isSaving(v *view, step uint64) bool {
	reason := s.whyNotSaving(v)
	if reason != "" {
		s.memory.obstacle = obstacle{reason: reason, step: max(step, s.memory.obstacle.step)}
	}
	return reason == "" && len(s.checkpoints) > 0
}

// whyNotSaving returns why the nodes must not wait for the pending checkpoints, or "". Leader.mu is held.
func (s *jobState) whyNotSaving(v *view) string {
	const storeFailed = "the store has failed"
	if _, hasFailed := s.errors[topicStore]; hasFailed {
		return storeFailed
	}
	if len(s.checkpoints) == 0 {
		return ""
	}

	for _, n := range v.nodes {
		hb := &n.heartbeat
		isTroubled := hb.StoreError != "" || hb.Leaving

		switch {
		case !isTroubled || !v.alive(n) || !v.job.Roster.Has(hb.ID):
		case hb.Leaving:
			return "a machine was about to be taken away"
		default:
			return storeFailed
		}
	}

	if s.checkpoints.newest(func(p *pendingCheckpoint) bool { return p.isProgressing(v.now) }) == nil {
		return "a node was lost, or the store did not answer"
	}
	if s.checkpoints.newest(func(p *pendingCheckpoint) bool { return v.hasPassedOver(p.step) }) != nil {
		return "a node had gone on without saving it"
	}
	return ""
}

// hasPassedOver reports whether a member has gone beyond a step without the test that its checkpoint needs, as one does that hears
// late of a new save_steps. It may now wait in an all-reduce, so the others must not wait for it.
func (v *view) hasPassedOver(step uint64) bool {
	return slices.ContainsFunc(v.members(), func(n *nodeState) bool {
		hb := &n.heartbeat
		return v.trains(n) && hb.Step > step && hb.Untested > 0 && hb.Untested <= step
	})
}

// isProgressing reports whether the checkpoint is being uploaded, or was completed a short while ago. The time for an upload to
// resume exceeds holderTimeout, so that others can take over the chunks of a lost node.
func (p *pendingCheckpoint) isProgressing(now time.Time) bool {
	if p.isComplete() {
		return now.Sub(p.storedAt) < storingTimeout
	}
	return now.Sub(p.storedAt) < timeouts.Suspect || now.Sub(p.idleSince) < timeouts.Suspect
}

// recordGap records in the store which checkpoints of save_steps HEAD passes over on its way to the ledger's newest one.
func (w storeWorker) recordGap(ctx context.Context, j *ledger.Job) error {
	v := w.view(j)
	gap, ok := checkpoint.GapBetween(v.memory.savedStep, j.LastCheckpoint.Step, v.spec.SaveSteps)
	if !ok {
		return nil
	}

	switch {
	case v.memory.obstacle.step >= gap.First:
		gap.Reason = v.memory.obstacle.reason
	case v.isEmergency(j.LastCheckpoint.Step):
		gap.Reason = "a later step had to be saved at once"
	default:
		gap.Reason = "a node was lost, or could not reach the coordinators"
	}

	if err := checkpoint.PutGap(ctx, w.l.cfg.Store, j.ID, j.LastCheckpoint.Name, gap); err != nil {
		return fmt.Errorf("save step %d: %w", j.LastCheckpoint.Step, err)
	}
	w.log.Warn(gap.String())
	return nil
}
