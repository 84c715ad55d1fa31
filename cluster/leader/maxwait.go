package leader

import (
	"fmt"
	"strings"
	"time"

	"carillon/cluster/wire"
)

// This file decides when a temporary cluster gives up its job (cluster/PROTOCOL.md#a-temporary-cluster-waits-for-a-time).

// waits measures for how long a job has been stuck.
type waits struct {
	step      uint64
	sameStep  lasting // how long the job has been at step
	saveError string
	unsaved   lasting // how long there has been a saveError
}

func (w *waits) update(now time.Time, step uint64, saveError string) {
	w.sameStep.update(now, step == w.step)
	w.step = step

	w.unsaved.update(now, saveError != "")
	w.saveError = saveError
}

// saveError returns why the leader or a node cannot use the store, or "". Leader.mu is held.
func (s *jobState) saveError(v *view) string {
	for _, n := range v.nodes {
		if hb := &n.heartbeat; hb.StoreError != "" && v.alive(n) {
			return hb.Name + ": " + hb.StoreError
		}
	}
	return s.errors[topicStore].text
}

// failAfterMaxWait fails a job that could not save, or has run no step, for Config.MaxWait.
func failAfterMaxWait(v *view) decision {
	w := v.memory.waits
	isUnsavedTooLong := w.unsaved.duration(v.now) > v.maxWait
	isIdleTooLong := w.sameStep.duration(v.now) > v.maxWait
	if v.maxWait == 0 || (!isUnsavedTooLong && !isIdleTooLong) {
		return decision{}
	}

	why := w.saveError
	if why == "" {
		why = v.describeMachines()
	}
	return v.fail(fmt.Errorf("the job has waited for %v: %s; step %d is saved",
		v.maxWait, wire.Shorten(why, maxErrorSize), v.job.SavedStep()))
}

// describeMachines says how many nodes the machines can run, and what is wrong with each machine.
func (v *view) describeMachines() string {
	nodes := 0
	for _, m := range v.fittingMachines() {
		if m.isPresent(v.now) && !v.exceedsStartLimit(m) {
			nodes += m.nodeCount()
		}
	}

	parts := []string{fmt.Sprintf("the machines can run %d of %d nodes", nodes, v.needs().MinNodes)}
	for _, m := range v.machines {
		parts = append(parts, v.whyUnusable(m))
	}
	return strings.Join(parts, ", ")
}

// whyUnusable says why a machine cannot run the job. If nothing is wrong with the machine, it names its kind.
func (v *view) whyUnusable(m *machineState) string {
	_, startErr := v.failedStartsOf(m)
	switch {
	case healthOf(v.strikes, m).isQuarantined:
		return m.name + " computes wrong results"
	case startErr != nil:
		return startErr.Error()
	case m.heartbeat.Leaving:
		return m.name + " has left"
	case !m.isPresent(v.now):
		return m.name + " is lost"
	default:
		return fmt.Sprintf("%s is of the kind %q", m.name, m.heartbeat.Offer.Kind)
	}
}
