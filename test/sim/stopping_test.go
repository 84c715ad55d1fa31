package sim

import (
	"slices"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/wire"
	"carillon/job"
)

// This file has the checks for a job that is stopped while no fault is active.

const (
	// stopTime is how long a job may take to stop, in whatever phase.
	stopTime = 10 * time.Second

	// recoveryTime is how long an earlier fault may delay a stop, because a silent node may have unsaved steps.
	recoveryTime = 35 * time.Second
)

// recovery returns for how much longer the last fault may have effects.
func (l *life) recovery() time.Duration {
	return max(0, recoveryTime-time.Since(time.Unix(0, l.disturbedAt.Load())))
}

// cancelAndWait cancels the running job, and waits for its end. It returns the job's name, or "" if no job runs.
func (l *life) cancelAndWait() job.ID {
	j := l.cluster.current()
	if j == nil {
		return ""
	}

	l.checkSaved(func() {
		l.cancel(j.ID)
		l.awaitEnd(j.ID, stopTime+l.recovery())
	})
	return j.ID
}

// takeAllMachines gives all machines a notice of 30 seconds. They must exit by themselves.
func (w *world) takeAllMachines() {
	w.checkSaved(func() {
		w.mu.Lock()
		all := slices.Clone(w.machines)
		w.mu.Unlock()

		for _, m := range all {
			m.notice(30 * time.Second)
			sleep(w.ctx, w.pace/2) // Notices do not arrive at the same instant.
		}

		w.until("all machines have left before their notice ends", 25*time.Second, func() bool {
			return !slices.ContainsFunc(all, func(m *machine) bool { return !m.hasLeft() })
		})
		sleep(w.ctx, time.Second)
	})
}

// checkSaved calls stop, and checks that the steps which the current job had finished are then saved. It skips the
// check if the job has lost its claim on HEAD or is rolling back, or if an earlier notice leaves too little time.
// The steps of a failed node that cannot store do not count (cluster/PROTOCOL.md#a-node-whose-device-fails-saves).
func (w *world) checkSaved(stop func()) {
	w.t.Helper()
	cannotSave := func(n *nodeProcess) bool { return n.lastHeartbeat().Error != "" && n.lastHeartbeat().StoreError != "" }
	before := w.cluster.current()
	finished := map[*nodeProcess]uint64{}
	for _, n := range slices.DeleteFunc(w.members(), cannotSave) {
		finished[n] = n.lastHeartbeat().Step
	}

	mayLoseSteps := w.anyMember(func(hb *wire.NodeHeartbeat) bool {
		isRollingBack := hb.Ready && hb.Generation != before.Generation
		return hb.Leaving || isRollingBack
	})

	stop()

	// A device may fail meanwhile. If it held sharded state, its node offers only the step of the last write-back.
	var step uint64
	for n, offered := range finished {
		if hb := n.lastHeartbeat(); hb.Error != "" && n.mayShard.Load() {
			offered = min(offered, hb.Step)
		}
		step = max(step, offered)
	}
	if step == 0 || mayLoseSteps {
		return
	}

	head, _, _ := checkpoint.ReadHead(w.ctx, w.bucket.Mem, before.ID)
	if head.Step < step && head.Incarnation == uint64(before.Incarnation) {
		w.errorf("job %s had finished step %d, but step %d is saved%s", before.ID, step, head.Step, w.dump())
	}
}

// slowDown makes each batch that begins in the next second outlast a notice of 30 seconds.
func (w *world) slowDown() {
	for _, m := range w.liveMachines() {
		m.slowness.Store(int64(35 * time.Second / w.pace))
		w.after(time.Second, func() { m.slowness.Store(0) })
	}
	sleep(w.ctx, time.Second)
}
