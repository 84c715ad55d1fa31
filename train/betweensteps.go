package train

import (
	"context"
	"encoding/hex"

	"carillon/checkpoint"
	"carillon/train/roster"
)

// betweenSteps evaluates, reports and saves the current state, and tests the devices, each only if it is due and
// not yet done.
func (t *Trainer) betweenSteps(ctx context.Context, mesh Mesh, r roster.Roster) error {
	if err := t.evaluate(ctx, mesh, r.Members[mesh.Rank()].Lanes); err != nil {
		return err
	}
	t.report()
	if due, needed := t.saveDue(); due {
		if err := t.withState(func() error { return t.save(mesh.Rank(), mesh.Size(), needed) }); err != nil {
			return err
		}
	}
	return t.testIfDue()
}

// saveFirst saves the state before a roster's first step, in which its few members may run out of memory. It waits until a
// large state is stored.
func (t *Trainer) saveFirst(ctx context.Context, mesh Mesh, r roster.Roster) error {
	if err := t.betweenSteps(ctx, mesh, r); err != nil {
		return err
	}
	if err := t.withState(func() error { return t.saveUnsaved(mesh.Rank(), mesh.Size()) }); err != nil {
		return err
	}
	if _, needed := t.saveDue(); needed || r.Waits { // no step follows until it is committed, so it must stay on offer
		return nil
	}
	return t.changeState(func() error { return nil })
}

// saveUnsaved reports the last step if this node is a member, and saves the state unless HEAD has it. The caller has the
// state's lock.
func (t *Trainer) saveUnsaved(rank, size int) error {
	t.mu.Lock()
	member, unsaved := t.rosters.current.Has(t.cfg.Self), t.state.Step > t.orders.saved
	t.mu.Unlock()
	if member {
		t.report()
	}
	if !unsaved {
		return nil
	}
	return t.save(rank, size, true)
}

// save gives the state to the Saver, which stores the share of a rank. The caller has the state's
// lock.
func (t *Trainer) save(rank, size int, needed bool) error {
	t.mu.Lock()
	s, hash := t.state, t.stateHash
	s.Eval = t.evaluation()
	s.EvalDue = s.Eval == nil && t.isEvaluationStep()
	t.mu.Unlock()
	if s.Hashes = checkpoint.HashesOf(s.W, s.M, s.V); s.Hashes.State != hex.EncodeToString(hash[:]) {
		return badMemory(s.Step)
	}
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
	needed = t.isNeeded()
	due = needed || step == t.orders.saveAfter || every > 0 && step%every == 0
	return due && step > max(t.orders.savedLocally, t.orders.saved), needed
}

// isNeeded reports whether the job cannot do without a checkpoint of the current state. t.mu is held.
func (t *Trainer) isNeeded() bool { return t.state.Step == t.orders.final || t.isReadLater() }

// isReadLater reports whether the state after this step may be the best one, or is evaluated after training.
// t.mu is held.
func (t *Trainer) isReadLater() bool {
	spec, step := t.cfg.Spec, t.state.Step
	return step > 0 && (spec.CountsForBest(step, t.cfg.Steps) || spec.KeepsState(step, t.cfg.Steps))
}

// awaitSaved waits until the current state is saved, if it is read later. The coordinators commit only the newest
// complete checkpoint, so a later one must not overtake it.
func (t *Trainer) awaitSaved(ctx context.Context) error {
	return t.idle(ctx, func() bool { return t.orders.saved >= t.state.Step || !t.isReadLater() })
}
