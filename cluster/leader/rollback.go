package leader

import (
	"context"
	"fmt"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/ledger"
)

// rollBack undoes the steps that a faulty node, the culprit, may have corrupted. It points HEAD at a checkpoint from
// before the first of these steps, and records that in the ledger.
//
// All nodes must then restart from that checkpoint. In a cluster, the machines' agents restart them. A local run has
// no agents, so its job fails, and the error tells the user to resume it.
func (w storeWorker) rollBack(ctx context.Context, j *ledger.Job, head checkpoint.Head, culprit *nodeState) error {
	hb := &culprit.heartbeat
	step, err := checkpoint.DiscardFrom(ctx, w.l.cfg.Store, j.ID, head, hb.Untested)
	if err != nil {
		return fmt.Errorf("go back before step %d: %w", hb.Untested, err)
	}

	canGetNodes := w.view(j).canGetNodes
	why := culprit.errorOf(hb.Name)
	w.l.locked(func() {
		w.records.discardAfter = &step
		if !canGetNodes {
			w.memory.fault = fmt.Errorf("%w; the job has gone back to step %d: resume it without that device", why, step)
		}
	})

	return w.followHead(ctx, j, why.Error())
}

// discardWrongSteps truncates the metrics file after a rollback, to remove the steps that were undone. If that fails,
// the next call tries again.
func (w metricsWorker) discardWrongSteps(file *metricsLog) {
	lastValidStep, ok := w.resetRecordsAfterRollback()
	if !ok {
		return
	}

	if err := file.truncateAfter(lastValidStep); err != nil {
		w.note(file.last.Step, err)
		return
	}

	w.l.locked(func() { w.records.discardAfter = nil })
	w.note(file.last.Step, nil)
}

// resetRecordsAfterRollback drops the buffered step metrics, and returns the step to which the job was rolled back. It
// does nothing and returns false if there was no rollback, or if the ledger has not recorded it yet.
func (w metricsWorker) resetRecordsAfterRollback() (lastValidStep uint64, ok bool) {
	w.l.mu.Lock()
	defer w.l.mu.Unlock()

	j := w.l.jobByID(w.id)
	discardAfter := w.records.discardAfter
	if discardAfter == nil || j == nil {
		return 0, false
	}

	// Until the ledger has recorded the rollback, the old nodes are still trusted, and could report the undone steps
	// again. From then on they are ignored, including the faulty one.
	if w.l.view(time.Now(), w.jobState, j).corruptingNode() != nil {
		return 0, false
	}

	w.records = newRecords()
	w.records.discardAfter = discardAfter
	return *discardAfter, true
}
