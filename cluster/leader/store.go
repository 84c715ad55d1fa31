package leader

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/ledger"
	"carillon/internal/timeouts"
	"carillon/job"
	"carillon/objstore"
)

// storeWorker does the leader's work at the object store, for one job.
type storeWorker struct {
	l *Leader
	*jobState
}

// storeRetryInterval is how soon a failed operation at the store is tried again.
const storeRetryInterval = time.Second

// run works until the job has ended, or ctx ends.
func (w storeWorker) run(ctx context.Context) {
	tick := time.NewTicker(storeRetryInterval)
	defer tick.Stop()

	if ctx.Err() != nil {
		return
	}

	defer w.releaseHead(ctx)

	// The store retries a call for a minute, but the user is told of its first failure.
	ctx = objstore.OnRetry(ctx, w.noteError)

	for {
		err := w.sync(ctx)
		if err == nil {
			err = w.upgrade(ctx)
		}
		if ctx.Err() != nil {
			return
		}
		w.noteError(err)

		if !w.awaitWork(w.storeCh, tick.C) {
			return
		}
	}
}

// job returns the job's current state in the ledger; nil if it has ended, or was submitted again.
func (w storeWorker) job() *ledger.Job {
	if j := w.l.jobByID(w.id); j != nil && w.isOf(j) && j.End == nil {
		return j
	}
	return nil
}

// remembered returns a copy of the leader's memory of the job.
func (w storeWorker) remembered() (m leaderMemory) {
	w.l.locked(func() { m = w.memory })
	return m
}

// view returns a snapshot of the job, its nodes and the machines.
func (w storeWorker) view(j *ledger.Job) (v *view) {
	w.l.locked(func() { v = w.l.view(time.Now(), w.jobState, j) })
	return v
}

// noteError records the current error of the store, or clears it if err is nil. Failed work is retried. The exception
// is a full store, which fails a local run.
func (w storeWorker) noteError(err error) {
	w.l.locked(func() { w.setError(topicStore, err) })
	if errors.Is(err, objstore.ErrFull) && !w.l.canGetNodes() {
		w.fail(err)
	}
}

// fail makes the leader end the job with an error.
func (w storeWorker) fail(why error) {
	w.l.locked(func() { w.setFault(why) })
	w.l.wakeFor(w.jobState)
}

// sync does the work that is due at the store, in this order:
//  1. Read HEAD, and roll back if necessary.
//  2. Commit a checkpoint that is already in the ledger, which an earlier leader may have left unfinished.
//  3. Add newly completed checkpoints to the ledger, and commit them.
func (w storeWorker) sync(ctx context.Context) error {
	j := w.job()
	if j == nil || j.Info.Identity == "" {
		return nil
	}
	// A job with a fatal error is about to end, and needs no more work at the store. The exception is a node with wrong
	// results: the checkpoints that it may have corrupted must still be rolled back.
	if w.remembered().fault != nil && w.view(j).corruptingNode() == nil {
		return nil
	}

	if err := w.syncHead(ctx, j); err != nil {
		return err
	}

	// A checkpoint that cannot be committed must not block a newer one, so only the last commit's error is returned.
	lastErr := w.commitNewest(ctx)
	for {
		next := w.nextEntry()
		if next == nil || ctx.Err() != nil {
			return lastErr
		}

		if !w.l.propose(ctx, w.jobState, *next) {
			return lastErr // The ledger has rejected the entry, or this coordinator is no longer the leader.
		}
		if next.Checkpoint != nil {
			lastErr = w.commitNewest(ctx)
		}
	}
}

// nextEntry returns the entry of the oldest checkpoint that is fully uploaded and may be added to the ledger now, or nil. The
// entries of the evaluations up to its step come first, because its manifest names the best of them.
func (w storeWorker) nextEntry() *ledger.Entry {
	j := w.job()
	w.l.mu.Lock()
	defer w.l.mu.Unlock()

	if j == nil {
		return nil
	}

	v := w.l.view(time.Now(), w.jobState, j)
	var oldest *ledger.Checkpoint
	for _, p := range w.checkpoints {
		if !p.isComplete() || !v.isTestedOrExempt(p.step) {
			continue
		}

		next := p.entry()
		next.Replaces = j.LastCheckpoint != nil && j.LastCheckpoint.Step == next.Step
		if next.Follows(j.LastCheckpoint) && (oldest == nil || next.Step < oldest.Step) {
			oldest = next
		}
	}
	if oldest == nil {
		return nil
	}

	if e := nextEvaluation(j, v.spec, oldest); e != nil {
		return &ledger.Entry{Eval: e, Generation: j.Generation}
	}
	return &ledger.Entry{Checkpoint: oldest}
}

// commitNewest moves HEAD to the newest complete checkpoint of the ledger, and then deletes old checkpoints
// (cluster/PROTOCOL.md#raft-first-then-the-store).
func (w storeWorker) commitNewest(ctx context.Context) error {
	j := w.job()
	m := w.remembered()
	canWrite := m.storeOpened && m.fault == nil
	if j == nil || !canWrite || !m.lacks(j.LastCheckpoint) {
		return nil
	}

	began := time.Now()
	if err := w.recordGap(ctx, j); err != nil {
		return err
	}

	writer := w.writer(j)
	writer.Untested = !w.view(j).havePassed(j.LastCheckpoint.Step)

	head, err := checkpoint.Commit(ctx, w.l.cfg.Store, writer, manifestOf(j))
	if err != nil {
		return w.handleCommitError(ctx, j, head, err)
	}

	w.setHead(head)
	w.log.Info("saved", job.LogStep, head.Step, "generation", head.Generation, "seconds", time.Since(began).Seconds())
	return w.prune(ctx, j)
}

// handleCommitError reacts to an error of checkpoint.Commit, which has found the given HEAD. It returns nil if the
// commit need not be retried.
func (w storeWorker) handleCommitError(ctx context.Context, j *ledger.Job, head checkpoint.Head, err error) error {
	if errors.Is(err, checkpoint.ErrOutdated) {
		w.setHead(head)
		return nil
	}
	if errors.Is(err, checkpoint.ErrDeposed) && w.hasMoved(j, head) {
		return w.handleMovedHead(ctx, j, head)
	}

	if missing, ok := errors.AsType[*checkpoint.MissingError](err); ok {
		canBeRepaired := w.requestAgain(j, missing.Chunks)
		if !canBeRepaired {
			w.log.Error("checkpoint abandoned: no node has its missing chunks any more", job.LogStep, j.LastCheckpoint.Step, "error", err)
			return w.followHead(ctx, j, "")
		}
	}
	return fmt.Errorf("save step %d: %w", j.LastCheckpoint.Step, err)
}

// lacks reports whether the ledger's checkpoint c still has to be committed to the store: it is newer than HEAD, or
// adds the evaluation that HEAD's checkpoint is missing. c may be nil.
func (m leaderMemory) lacks(c *ledger.Checkpoint) bool {
	if c == nil || len(c.Chunks) == 0 {
		return false
	}

	addsEval := c.Step == m.savedStep && m.evalDue && !c.EvalDue
	return c.Step > m.savedStep || addsEval
}

// requestAgain asks the nodes to upload chunks of the newest checkpoint again, because the store has lost them. It
// returns false if that is impossible, because no node has the state any more.
func (w storeWorker) requestAgain(j *ledger.Job, chunks []int) bool {
	w.l.mu.Lock()
	defer w.l.mu.Unlock()

	if time.Since(w.memory.jobSince) < timeouts.Suspect {
		return true // This leader is new, so nodes that have the state may not have reported yet.
	}

	last := j.LastCheckpoint
	key := checkpointKey{generation: last.Generation, step: last.Step, digest: last.Digest}
	if len(w.l.view(time.Now(), w.jobState, j).holders(key)) == 0 {
		delete(w.checkpoints, key)
		return false
	}

	// The checkpoint may be missing from w.checkpoints until a node's next heartbeat adds it. The failed commit is
	// retried, so the chunks are requested then.
	if p := w.checkpoints[key]; p != nil {
		p.setLost(chunks, last.Chunks)
	}
	return true
}

// prune removes the checkpoints beyond the recipe's save_total_limit.
func (w storeWorker) prune(ctx context.Context, j *ledger.Job) error {
	s, err := w.l.specs.get(j)
	if err != nil {
		return err
	}
	if s.SaveTotalLimit <= 0 {
		return nil
	}

	keep := checkpoint.KeepPolicy{Last: s.SaveTotalLimit}
	return checkpoint.Prune(ctx, w.l.cfg.Store, j.ID, keep, func(names []string) error {
		if !w.l.propose(ctx, w.jobState, ledger.Entry{Remove: &ledger.Remove{Names: names}}) {
			return errors.New("the ledger did not accept the removal of old checkpoints")
		}
		return nil
	})
}

// manifestOf returns the manifest of the job's newest complete checkpoint. Every leader
// builds the same one.
func manifestOf(j *ledger.Job) checkpoint.Manifest {
	c := j.LastCheckpoint
	m := checkpoint.Manifest{
		Job:         j.ID,
		Identity:    j.Info.Identity,
		BaseHash:    j.Info.BaseHash,
		DataHash:    j.Info.DataHash,
		Incarnation: uint64(j.Incarnation),
		Generation:  c.Generation,
		Step:        c.Step,
		Steps:       j.Info.Steps,
		Digest:      c.Digest,
		Spec:        j.Info.Spec,
		Size:        c.Size,
		Eval:        c.Eval,
		EvalDue:     c.EvalDue,
		BestSoFar:   c.BestSoFar,
		Fingerprint: j.Fingerprint.Hash,
		Mixed:       c.Mixed,
		Chunks:      c.Chunks,
		Hashes:      c.Hashes,

		DeviceSettings: j.DeviceSettings(),
	}
	_ = json.Unmarshal(j.Info.Params, &m.Params) // Submit has checked that the JSON is valid.
	return m
}
