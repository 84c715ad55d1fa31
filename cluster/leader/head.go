package leader

import (
	"context"
	"errors"
	"fmt"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/ledger"
	"carillon/internal/errcode"
	"carillon/internal/timeouts"
	"carillon/objstore"
)

// This file keeps the ledger consistent with HEAD, the object in the store that points to a job's newest checkpoint.
// Normally the leader moves HEAD forward. But a user may restore an older checkpoint, a different cluster may claim the
// job, or a damaged checkpoint may force a rollback (cluster/PROTOCOL.md#the-ledger-follows-head).

// headInterval is how often the leader reads HEAD.
const headInterval = 2 * time.Second

// syncHead claims the HEAD of a newly submitted job, and afterwards polls it for changes by others. It also rolls
// the job back in two cases:
//   - A node has computed wrong results.
//   - The newest checkpoint is damaged, and no node still has its state or a newer one.
func (w storeWorker) syncHead(ctx context.Context, j *ledger.Job) error {
	if j.Incarnation == 0 {
		return w.claimHead(ctx, j)
	}

	v := w.view(j)
	culprit := v.corruptingNode()
	if culprit == nil && v.needsOlderCheckpoint() {
		return w.recoverFromDamage(ctx, j)
	}

	wasReadRecently := v.memory.storeOpened && v.now.Sub(v.memory.headRead) < headInterval
	if wasReadRecently && culprit == nil { // A rollback does not wait for the next poll.
		return nil
	}

	head, err := w.readHead(ctx, j)
	if err != nil {
		return err
	}

	if head.IsRebuilt() {
		return w.claimHead(ctx, j)
	}
	if w.hasMoved(j, head) {
		return w.handleMovedHead(ctx, j, head)
	}
	if culprit != nil {
		return w.rollBack(ctx, j, head, culprit)
	}

	w.setHead(head)
	return nil
}

// readHead reads HEAD from the store. If somebody has deleted it, readHead returns a HEAD without a checkpoint instead
// of an error, because the next checkpoint creates the object again.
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

// handleMovedHead handles a HEAD that somebody else has written. After a user's restore, the job continues from the restored
// checkpoint. If a different ledger has claimed HEAD, that ledger now owns the job, and the job fails in this cluster.
func (w storeWorker) handleMovedHead(ctx context.Context, j *ledger.Job, head checkpoint.Head) error {
	if !head.IsClaimedByOther(w.writer(j).Ledger) {
		return w.followHead(ctx, j, "")
	}

	w.loseHead(fmt.Errorf("another run has claimed this job's checkpoints (HEAD has incarnation %d, this run %d); "+
		"to continue here, end that run, then resume the job", head.Incarnation, j.Incarnation))
	return nil
}

// loseHead fails a job because its HEAD belongs to a different run.
func (w storeWorker) loseHead(why error) {
	w.fail(why)
	w.l.locked(func() { w.memory.hasLostHead = true })
}

// writer returns this leader's fencing token for writes to HEAD: its ledger's ID, the job's incarnation and the Raft term.
func (w storeWorker) writer(j *ledger.Job) checkpoint.Head {
	return checkpoint.Head{Ledger: w.l.cfg.Ledger.State().ID, Incarnation: uint64(j.Incarnation), Term: w.term}
}

// claimHead takes over HEAD from the ledger that had the job before, if any. If the store holds a different job with
// the same name, claimHead fails this job instead, because the other one may be running.
func (w storeWorker) claimHead(ctx context.Context, j *ledger.Job) error {
	m, err := checkpoint.Latest(ctx, w.l.cfg.Store, j.ID)
	if errors.Is(err, objstore.ErrTemporary) {
		return fmt.Errorf("open the store: %w", err)
	}
	// Other errors, such as a missing or damaged checkpoint, do not prevent the claim. followHead handles them.
	if err == nil {
		if w.failIfOtherJob(j, m) {
			return nil
		}
	}

	// A roster's number is ordered first by incarnation, and must keep increasing when a job is resubmitted. Claim
	// chooses a new incarnation above the claimant's, so pass it the incarnation of the job's last roster.
	claimant := w.writer(j)
	claimant.Identity = j.Info.Identity
	claimant.Incarnation = uint64(max(j.Incarnation, j.Roster.Number.Incarnation))
	if j.Incarnation > 0 {
		claimant.Generation = j.Generation + 1 // A user has replaced a damaged HEAD, which rolls the job back.
	}

	var head checkpoint.Head
	if predecessor := w.predecessor(j); predecessor == "" {
		head, err = checkpoint.Claim(ctx, w.l.cfg.Store, j.ID, claimant)
	} else {
		head, err = checkpoint.Reclaim(ctx, w.l.cfg.Store, j.ID, claimant, predecessor)
	}

	if errors.Is(err, checkpoint.ErrOtherJob) {
		w.loseHead(err)
		return nil
	}
	if errors.Is(err, checkpoint.ErrDeposed) && head.IsClaimedByOther(claimant.Ledger) {
		return w.handleMovedHead(ctx, j, head)
	}
	if err != nil {
		return fmt.Errorf("claim the store: %w", err)
	}
	return w.followHead(ctx, j, "")
}

// predecessor returns the ledger whose work a claim continues. It is "" if the claim follows from a user's command, and so may take
// the job from anyone (cluster/PROTOCOL.md#a-job-has-one-owner).
func (w storeWorker) predecessor(j *ledger.Job) string {
	// Launch submits its job to new coordinators by itself. The user's command has reserved the job for their series.
	isLaunched := w.l.cfg.LedgerID != ""
	if isLaunched || j.Incarnation > 0 {
		return w.writer(j).Ledger
	}
	return j.RecoveredFrom
}

// releaseHead frees the name of a job that has ended without a checkpoint.
func (w storeWorker) releaseHead(ctx context.Context) {
	j := w.l.jobByID(w.id)
	hasEnded := j != nil && w.isOf(j) && j.End != nil
	if !hasEnded || j.Incarnation == 0 || w.remembered().savedStep > 0 {
		return
	}

	// The coordinators of a local run are stopped as soon as their job has ended.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeouts.Keepalive)
	defer cancel()

	if err := checkpoint.Release(ctx, w.l.cfg.Store, j.ID, w.writer(j)); err != nil {
		w.log.Warn("the job's name stays claimed in the store", "error", err)
	}
}

// failIfOtherJob fails the job if the checkpoint m belongs to a different job with the same name
// (cluster/PROTOCOL.md#a-checkpoint-belongs-to-one-job).
func (w storeWorker) failIfOtherJob(j *ledger.Job, m checkpoint.Manifest) (failed bool) {
	if err := m.CheckIdentity(j.Info.Identity); err != nil {
		w.loseHead(err)
		return true
	}
	return false
}

// followHead records in the ledger that the job continues from the checkpoint that HEAD points to. If its manifest is
// damaged, HEAD is first rolled back to an intact checkpoint. reason explains a rollback to the user, and may be empty.
func (w storeWorker) followHead(ctx context.Context, j *ledger.Job, reason string) error {
	head, err := w.readHead(ctx, j)
	if err != nil {
		return err
	}
	if head.IsClaimedByOther(w.writer(j).Ledger) {
		return w.handleMovedHead(ctx, j, head)
	}

	claim := ledger.Claim{
		Incarnation: uint32(head.Incarnation),
		Generation:  head.Generation,
		Moved:       j.Incarnation > 0,
		Reason:      reason,
	}

	m, err := checkpoint.Latest(ctx, w.l.cfg.Store, j.ID)
	if errors.Is(err, checkpoint.ErrDamaged) {
		return w.recoverFromDamage(ctx, j)
	}
	if errors.Is(err, objstore.ErrNotExist) {
		// Nothing is saved, so the job starts at step 0.
		return w.recordClaim(ctx, j, head, claim)
	}
	if err != nil {
		return fmt.Errorf("open the store: %w", err)
	}

	if m.Key() != head.Manifest {
		return errors.New("HEAD has moved while it was read")
	}
	if w.failIfOtherJob(j, m) {
		return nil
	}

	spec, err := w.l.specs.get(j)
	if err != nil {
		return err
	}

	claim.Name = m.Name()
	claim.Step = m.Step
	claim.BestSoFar = m.BestSoFar
	claim.EvalDue = m.EvalDue
	claim.Fingerprint = m.FingerprintFor(spec)
	claim.Mixed = m.Mixed
	claim.DeviceSettings = m.DeviceSettings
	return w.recordClaim(ctx, j, head, claim)
}

// recordClaim adds the claim of HEAD to the ledger, and resets the leader's list of uploaded chunks.
func (w storeWorker) recordClaim(ctx context.Context, j *ledger.Job, head checkpoint.Head, claim ledger.Claim) error {
	// Update the cached HEAD first. The leader's main loop acts on the claim as soon as Raft has applied it, and would
	// otherwise see a stale saved step.
	w.setHead(head)
	if !w.l.propose(ctx, w.jobState, ledger.Entry{Claim: &claim}) {
		return errors.New("the ledger did not accept the claim of the store")
	}

	if claimed := w.job(); claimed != nil && claimed.WentBack != j.WentBack {
		w.log.Error(claimed.WentBack)
	}
	w.l.locked(w.forgetChunks) // This makes the nodes report their uploaded chunks again.
	return nil
}

// ErrDamagedCheckpoint fails a job whose newest checkpoint is damaged, when it cannot be rolled back automatically. A
// rollback needs new nodes, and a local run has no agents that could start them.
var ErrDamagedCheckpoint = errcode.New(errcode.DamagedCheckpoint,
	"the newest checkpoint is damaged, and no node has its state; resume the job, which goes back to the newest intact one")

// recoverFromDamage verifies the newest checkpoint. If it is damaged, it points HEAD at the newest intact one, and
// records that in the ledger.
func (w storeWorker) recoverFromDamage(ctx context.Context, j *ledger.Job) error {
	if !w.view(j).canGetNodes && len(j.Roster.Members) > 0 {
		w.fail(ErrDamagedCheckpoint)
		return nil
	}

	rollback, err := checkpoint.Recover(ctx, w.l.cfg.Store, j.ID)
	if err != nil {
		return fmt.Errorf("look for the newest intact checkpoint: %w", err)
	}
	if rollback == nil {
		// The checkpoint is intact after all. Remember that, so that it is not verified again.
		w.l.locked(func() { w.memory.verifiedStep = w.memory.savedStep })
		return nil
	}

	return w.followHead(ctx, j, rollback.Damage.Error())
}

// setHead caches HEAD's step, drops the pending checkpoints up to that step, and wakes the leader's main loop.
func (w storeWorker) setHead(head checkpoint.Head) {
	w.l.mu.Lock()
	defer w.l.mu.Unlock()

	if w.memory.storeOpened && head.Step > w.memory.savedStep {
		w.memory.committed = time.Now()
	}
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
