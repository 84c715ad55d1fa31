package leader

import (
	"context"
	"errors"
	"fmt"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/ledger"
	"carillon/internal/errcode"
	"carillon/objstore"
)

// This file keeps the ledger consistent with HEAD. The leader moves HEAD forward. A user, another
// ledger, or a damaged checkpoint may also move it: cluster/PROTOCOL.md#the-ledger-follows-head.

// headInterval is how often the leader reads HEAD.
const headInterval = 2 * time.Second

// syncHead claims HEAD for this ledger after a submission, and polls it from then on. It moves HEAD back if the
// newest checkpoint is damaged and no node has a newer state, or if a node computes wrong results.
func (w storeWorker) syncHead(ctx context.Context, j *ledger.Job) error {
	if j.Incarnation == 0 {
		return w.claimHead(ctx, j)
	}

	v := w.view(j)
	wrong := v.wrongNode()
	if wrong == nil && v.needsOlderCheckpoint() {
		return w.goBack(ctx, j)
	}
	if wrong == nil && v.memory.storeOpened && v.now.Sub(v.memory.headRead) < headInterval {
		return nil
	}

	head, err := w.readHead(ctx, j)
	if err != nil {
		return err
	}

	if w.hasMoved(j, head) {
		return w.headMoved(ctx, j, head)
	}
	if wrong != nil {
		return w.rollBack(ctx, j, head, wrong)
	}

	w.setHead(head)
	return nil
}

// readHead returns HEAD. If somebody has removed it, the next checkpoint creates it again.
func (w storeWorker) readHead(ctx context.Context, j *ledger.Job) (checkpoint.Head, error) {
	head, _, err := checkpoint.ReadHead(ctx, w.l.cfg.Store, j.ID)
	if errors.Is(err, objstore.ErrNotExist) {
		return checkpoint.Head{Incarnation: uint64(j.Incarnation), Generation: j.Generation}, nil
	}
	if err != nil {
		return head, fmt.Errorf("open the store: %w", err)
	}
	return head, nil
}

// hasMoved reports whether a user or another ledger has written HEAD.
func (w storeWorker) hasMoved(j *ledger.Job, head checkpoint.Head) bool {
	return head.Incarnation > uint64(j.Incarnation) || head.IsClaimedByOther(w.writer(j).Ledger)
}

// headMoved handles a HEAD that this ledger has not written. If another ledger has claimed
// it, the job continues there and ends here.
func (w storeWorker) headMoved(ctx context.Context, j *ledger.Job, head checkpoint.Head) error {
	if !head.IsClaimedByOther(w.writer(j).Ledger) {
		return w.followHead(ctx, j, "")
	}

	w.loseHead(fmt.Errorf("another run has claimed this job's checkpoints (HEAD has incarnation %d, this run %d); "+
		"to continue here, end that run, then resume the job", head.Incarnation, j.Incarnation))
	return nil
}

// loseHead ends a job whose HEAD belongs to another run.
func (w storeWorker) loseHead(why error) {
	w.fail(why)
	w.l.locked(func() { w.memory.hasLostHead = true })
}

// writer returns the fields of HEAD that say who writes it.
func (w storeWorker) writer(j *ledger.Job) checkpoint.Head {
	return checkpoint.Head{Ledger: w.l.cfg.Ledger.State().ID, Incarnation: uint64(j.Incarnation), Term: w.term}
}

// claimHead takes over HEAD from the ledger that had the job before, if any. It does not claim the HEAD of a
// different job with the same name, because that job may be running.
func (w storeWorker) claimHead(ctx context.Context, j *ledger.Job) error {
	m, err := checkpoint.Latest(ctx, w.l.cfg.Store, j.ID)
	if errors.Is(err, objstore.ErrTemporary) {
		return fmt.Errorf("open the store: %w", err)
	}
	if err == nil && w.isOtherJob(j, m) {
		return nil
	}

	by := w.writer(j)
	by.Incarnation = uint64(j.Roster.Number.Incarnation) // A reopened job continues its roster numbers.
	if _, err := checkpoint.Claim(ctx, w.l.cfg.Store, j.ID, by); err != nil {
		return fmt.Errorf("claim the store: %w", err)
	}
	return w.followHead(ctx, j, "")
}

// isOtherJob reports whether a checkpoint belongs to a different job, and if so ends this job
// (cluster/PROTOCOL.md#a-checkpoint-belongs-to-one-job).
func (w storeWorker) isOtherJob(j *ledger.Job, m checkpoint.Manifest) bool {
	err := m.CheckIdentity(j.Info.Identity)
	if err != nil {
		w.loseHead(err)
	}
	return err != nil
}

// followHead makes the ledger continue from the checkpoint that HEAD names. If that checkpoint is damaged, HEAD
// first goes back to an intact one.
func (w storeWorker) followHead(ctx context.Context, j *ledger.Job, reason string) error {
	head, err := w.readHead(ctx, j)
	if err != nil {
		return err
	}
	if head.IsClaimedByOther(w.writer(j).Ledger) {
		return w.headMoved(ctx, j, head)
	}

	claim := ledger.Claim{
		Incarnation: uint32(head.Incarnation),
		Generation:  head.Generation,
		Moved:       j.Incarnation > 0,
		Reason:      reason,
	}
	m, err := checkpoint.Latest(ctx, w.l.cfg.Store, j.ID)
	switch {
	case errors.Is(err, checkpoint.ErrDamaged):
		return w.goBack(ctx, j)
	case err == nil && m.Key() != head.Manifest:
		return errors.New("HEAD has moved while it was read")
	case err == nil && w.isOtherJob(j, m):
		return nil
	case err == nil:
		claim.Name = m.Name()
		claim.Step = m.Step
		claim.BestSoFar = m.BestSoFar
		claim.EvalDue = m.EvalDue
		claim.Fingerprint = m.Fingerprint
		claim.Mixed = m.Mixed
	case !errors.Is(err, objstore.ErrNotExist):
		return fmt.Errorf("open the store: %w", err)
	}

	// Record HEAD first, because the rules rely on it as soon as the ledger has the claim.
	w.setHead(head)
	if !w.l.propose(ctx, w.jobState, ledger.Entry{Claim: &claim}) {
		return errors.New("the ledger did not accept the claim of the store")
	}

	if claimed := w.job(); claimed != nil && claimed.WentBack != j.WentBack {
		w.log.Error(claimed.WentBack)
	}
	w.l.locked(w.forgetChunks) // The next heartbeats repeat the chunks that are still valid.
	return nil
}

// ErrDamagedCheckpoint ends a job that has lost its state, if no machine can restart its nodes from an older checkpoint.
var ErrDamagedCheckpoint = errcode.New(errcode.DamagedCheckpoint,
	"the newest checkpoint is damaged, and no node has its state; resume the job, which goes back to the newest intact one")

// goBack verifies the newest checkpoint. If it is damaged, HEAD goes back to the newest
// intact one, and the ledger follows.
func (w storeWorker) goBack(ctx context.Context, j *ledger.Job) error {
	if !w.view(j).canGetNodes && len(j.Roster.Members) > 0 {
		w.fail(ErrDamagedCheckpoint)
		return nil
	}

	back, err := checkpoint.Recover(ctx, w.l.cfg.Store, j.ID)
	if err != nil {
		return fmt.Errorf("look for the newest intact checkpoint: %w", err)
	}
	if back == nil {
		w.l.locked(func() { w.memory.verifiedStep = w.memory.savedStep })
		return nil
	}

	return w.followHead(ctx, j, back.Damage.Error())
}

// setHead updates the leader's memory from HEAD.
func (w storeWorker) setHead(head checkpoint.Head) {
	w.l.mu.Lock()
	defer w.l.mu.Unlock()

	if !w.memory.storeOpened || head.Step != w.memory.savedStep {
		w.memory.lastSave = time.Now()
		w.memory.headChanged = w.memory.lastSave
	}

	w.memory.storeOpened = true
	w.memory.savedStep = head.Step
	w.memory.evalDue = head.EvalDue && head.Step > 0
	w.memory.headRead = time.Now()

	w.checkpoints.removeThrough(w.memory.settledStep())
	w.l.wakeFor(w.jobState)
}
