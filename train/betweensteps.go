package train

import (
	"context"

	"carillon/train/roster"
)

// betweenSteps evaluates, reports and saves the current state, each only if it is due and
// not yet done.
func (t *Trainer) betweenSteps(ctx context.Context, mesh Mesh, r roster.Roster) error {
	if err := t.evaluate(ctx, mesh, r.Members[mesh.Rank()].Lanes); err != nil {
		return err
	}
	t.report()
	due, needed := t.saveDue()
	if !due {
		return nil
	}
	return t.withState(func() error { return t.save(mesh.Rank(), mesh.Size(), needed) })
}

// save gives the state to the Saver, which stores the share of a rank. The caller has the state's
// lock.
func (t *Trainer) save(rank, size int, needed bool) error {
	t.mu.Lock()
	s := t.state
	s.Eval = t.evaluation()
	s.EvalDue = s.Eval == nil && t.isEvaluationStep()
	t.mu.Unlock()
	err := t.cfg.Saver.Save(&s, rank, size, needed)
	t.locked(func() { t.orders.savedLocally = s.Step })
	t.cfg.Reporter.Changed()
	return fatal(err)
}

// report reports the last step, with its evaluation, unless that is done.
func (t *Trainer) report() {
	t.mu.Lock()
	rec := t.orders.record
	if e := t.orders.lastEval; rec != nil && e.Step == rec.Step {
		rec.EvalCounters = &e.Counters
	}
	t.orders.record = nil
	t.mu.Unlock()
	if rec != nil {
		t.cfg.Reporter.Stepped(*rec)
	}
}

// saveDue reports whether the current state has to be saved. If the job can continue without this
// checkpoint, needed is false: it may be skipped, because the next one follows.
func (t *Trainer) saveDue() (due, needed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	step, every := t.state.Step, uint64(t.cfg.Spec.SaveSteps)
	needed = step == t.orders.final || t.isReadLater()
	due = needed || step == t.orders.saveAfter || every > 0 && step%every == 0
	return due && step > max(t.orders.savedLocally, t.orders.saved), needed
}

// isReadLater reports whether the state after this step may be the best one, or is evaluated after training.
// t.mu is held.
func (t *Trainer) isReadLater() bool {
	spec, step := t.cfg.Spec, t.state.Step
	return step > 0 && (spec.CountsForBest(step, t.cfg.Steps) || spec.KeepsState(step, t.cfg.Steps))
}

// awaitSaved waits until the current state is saved, if it is read later. The coordinators commit only the newest
// complete checkpoint, so a later one must not overtake it.
func (t *Trainer) awaitSaved(ctx context.Context) error {
	return t.await(ctx, func() bool { return t.orders.saved >= t.state.Step || !t.isReadLater() })
}
