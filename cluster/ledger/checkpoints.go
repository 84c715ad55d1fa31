package ledger

import (
	"cmp"
	"fmt"
	"slices"

	"carillon/checkpoint"
)

// This file applies the entries about a job's checkpoints.

// applyEval records an evaluation. Nodes that go back to a checkpoint repeat some evaluations, and these
// repetitions are void.
func (j *Job) applyEval(e checkpoint.Eval) error {
	if e.Step <= j.BestSoFar.Step {
		return fmt.Errorf("evaluation of step %d, but step %d is already evaluated: %w", e.Step, j.BestSoFar.Step, ErrVoid)
	}
	j.BestSoFar = j.BestSoFar.After(e)
	return nil
}

// Follows reports whether c may become complete after last, which may be nil: it is from a later
// step, has the evaluation that last lacks, or replaces chunks that are lost.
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

// applyCheckpoint records a complete checkpoint. An older one, or one of another
// generation, is void: HEAD would go back.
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

// remove records that checkpoints will be removed. It refuses the best one, and those
// that HEAD names or may name later.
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

	// Older names can be forgotten, because their checkpoints cannot follow the last one anyway.
	j.Removed = removed[max(0, len(removed)-maxRemoved):]
	return nil
}

// claim makes the job continue from the checkpoint that HEAD names.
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
