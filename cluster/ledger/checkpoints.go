package ledger

import (
	"cmp"
	"fmt"
	"slices"

	"carillon/checkpoint"
)

// This file applies the log entries about a job's checkpoints. HEAD is the object in the store that points to the
// job's newest checkpoint.

// applyEval records an evaluation. Nodes that resume from a checkpoint repeat the evaluations after it, and these
// duplicates are rejected with ErrVoid.
func (j *Job) applyEval(e checkpoint.Eval) error {
	if e.Step <= j.BestSoFar.Step {
		return fmt.Errorf("evaluation of step %d, but step %d is already evaluated: %w", e.Step, j.BestSoFar.Step, ErrVoid)
	}
	j.BestSoFar = j.BestSoFar.After(e)
	return nil
}

// Follows reports whether c may be recorded as the successor of the checkpoint last, which may be nil. Usually c
// must be from a later step. The same step is allowed if c adds the step's missing evaluation, or replaces lost
// chunks.
func (c *Checkpoint) Follows(last *Checkpoint) bool {
	if last == nil {
		return true
	}
	if c.Step != last.Step {
		return c.Step > last.Step
	}

	addsEval := last.EvalDue && !c.EvalDue
	replacesChunks := c.Replaces && c.Digest == last.Digest && !slices.Equal(c.Chunks, last.Chunks)
	return addsEval || replacesChunks
}

// applyCheckpoint records a complete checkpoint. It rejects a checkpoint of an earlier step or of a different
// generation, because HEAD must never move backwards.
func (j *Job) applyCheckpoint(c Checkpoint) error {
	switch {
	case c.Generation != j.Generation:
		return fmt.Errorf("checkpoint of generation %d, the job is at %d: %w", c.Generation, j.Generation, ErrVoid)
	case !c.Follows(j.LastCheckpoint):
		return fmt.Errorf("checkpoint of step %d, a newer one is complete: %w", c.Step, ErrVoid)
	case slices.Contains(j.Removed, c.Name):
		return fmt.Errorf("checkpoint %s was removed: %w", c.Name, ErrVoid)
	}

	if j.BestSoFar.Step > 0 {
		if j.BestSoFar.Best.Step == c.Step {
			j.BestSoFar.Name = c.Name
		}
		best := j.BestSoFar
		c.BestSoFar = &best
	}

	c.Mixed = j.Mixed
	j.LastCheckpoint = &c
	return nil
}

// remove records that the named checkpoints will be deleted from the store. It refuses to remove the best
// checkpoint, or the newest one, to which HEAD points or is about to point.
func (j *Job) remove(names []string) error {
	for _, n := range names {
		if j.LastCheckpoint == nil || n == j.LastCheckpoint.Name {
			return fmt.Errorf("remove checkpoint %s: it is not older than the newest complete one: %w", n, ErrVoid)
		}
		if n == j.BestSoFar.Name {
			return fmt.Errorf("remove checkpoint %s: it has the best state: %w", n, ErrVoid)
		}
	}

	removed := slices.Concat(j.Removed, names)
	slices.Sort(removed)
	removed = slices.Compact(removed)

	// j.Removed stops a deleted checkpoint from being recorded again, but must not grow forever. Its oldest names can
	// be dropped, because a checkpoint that is older than the newest one is rejected anyway.
	j.Removed = removed[max(0, len(removed)-maxRemoved):]
	return nil
}

// claim records that this ledger owns the job's HEAD, and resets the job to the checkpoint that HEAD points to.
func (j *Job) claim(c Claim) error {
	isRepeated := j.Incarnation != 0 && !c.Moved
	if c.Incarnation == 0 || isRepeated || c.Incarnation < j.Incarnation {
		return fmt.Errorf("claim incarnation %d: the ledger has incarnation %d: %w", c.Incarnation, j.Incarnation, ErrVoid)
	}

	last := j.LastCheckpoint
	losesCheckpoint := last != nil && c.Generation > j.Generation && c.Step < last.Step
	if losesCheckpoint {
		j.WentBack = fmt.Sprintf("the job WENT BACK from the checkpoint of step %d to step %d (%s): %d STEPS ARE LOST and will be repeated",
			last.Step, c.Step, cmp.Or(c.Reason, "HEAD was moved"), last.Step-c.Step)
	} else if c.Reason != "" {
		j.WentBack = fmt.Sprintf("the job WENT BACK to step %d (%s): the steps since then will be repeated", c.Step, c.Reason)
	}

	hasOtherFingerprint := c.Fingerprint != "" && c.Fingerprint != j.Fingerprint.Hash
	startsFromScratch := c.Name == "" && !c.Moved && j.Submission != ""
	if hasOtherFingerprint || startsFromScratch {
		j.Fingerprint = Fingerprint{Hash: c.Fingerprint}
	}

	j.Info.DeviceSettings = cmp.Or(c.DeviceSettings, j.Info.DeviceSettings)
	j.Incarnation = c.Incarnation
	j.Generation = c.Generation
	j.Mixed = c.Mixed || (j.Mixed && c.Moved)

	j.LastCheckpoint = nil
	j.BestSoFar = checkpoint.BestSoFar{}
	if c.Name != "" {
		j.LastCheckpoint = &Checkpoint{Name: c.Name, Generation: c.Generation, Step: c.Step, EvalDue: c.EvalDue}
	}
	if c.BestSoFar != nil {
		j.BestSoFar = *c.BestSoFar
	}
	return nil
}

// SavedStep returns the step of the newest complete checkpoint; 0 if there is none.
func (j *Job) SavedStep() uint64 {
	if j.LastCheckpoint == nil {
		return 0
	}
	return j.LastCheckpoint.Step
}
