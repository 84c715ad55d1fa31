package leader

import (
	"context"
	"fmt"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/ledger"
)

// rollBack moves HEAD back before the first step that a node may have computed wrongly, and the ledger follows. All nodes
// must then restart, which only a cluster's machines do by themselves.
func (w storeWorker) rollBack(ctx context.Context, j *ledger.Job, head checkpoint.Head, wrong *nodeState) error {
	hb := &wrong.heartbeat
	step, err := checkpoint.DiscardFrom(ctx, w.l.cfg.Store, j.ID, head, hb.Untested)
	if err != nil {
		return fmt.Errorf("go back before step %d: %w", hb.Untested, err)
	}

	canGetNodes := w.view(j).canGetNodes
	why := wrong.errorOf(hb.Name)
	w.l.locked(func() {
		w.records.discardAfter = &step
		if !canGetNodes {
			w.memory.fault = fmt.Errorf("%w; the job has gone back to step %d: resume it without that device", why, step)
		}
	})

	return w.followHead(ctx, j, why.Error())
}

// discardWrongSteps removes the steps that a rollback has undone from the file, once no node can report them again.
func (w metricsWorker) discardWrongSteps(file *metricsLog) {
	var after *uint64
	w.l.locked(func() {
		j := w.l.jobByID(w.id)
		if w.records.discardAfter == nil || j == nil {
			return
		}

		if w.l.view(time.Now(), w.jobState, j).wrongNode() == nil {
			after = w.records.discardAfter
			w.records = newRecords()
			w.records.discardAfter = after
		}
	})
	if after == nil {
		return
	}

	err := file.truncateAfter(*after)
	if err == nil {
		w.l.locked(func() { w.records.discardAfter = nil })
	}
	w.note(file.last.Step, err)
}
