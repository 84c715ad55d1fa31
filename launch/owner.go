package launch

import (
	"context"
	"errors"
	"fmt"

	"carillon/checkpoint"
	"carillon/job"
	"carillon/objstore"
	"carillon/objstore/open"
	"carillon/run"
)

// This file keeps a job without a checkpoint from replacing another, in the output directory or in the store
// (cluster/PROTOCOL.md#a-job-has-one-owner).

// mayRunElsewhere reports whether a run was handed to a cluster or to hosts, and has not been seen to end. A local run
// has ended if its directory is not locked.
func mayRunElsewhere(r *run.Run) bool {
	isLocal := r.Origin.Backend != ""
	return !isLocal && !r.State.HasEnded()
}

// mayStartOver reports whether a job without a checkpoint may replace the earlier run of its name, which has trained or may be running.
func (t *training) mayStartOver(earlier *run.Run) bool {
	if earlier.Export != "" || !t.sharesStoreWith(earlier) {
		return false
	}

	// The other runners have already asked their coordinators whether the job runs.
	_, isLocal := t.runner().(Local)
	if isLocal {
		return t.plan.Resume && !mayRunElsewhere(earlier)
	}
	return t.plan.Resume || !earlier.HasTrained()
}

// sharesStoreWith reports whether an earlier run in the output directory has this job's store.
func (t *training) sharesStoreWith(earlier *run.Run) bool {
	settings, err := earlier.Settings()
	if err != nil {
		return false
	}

	saving := settings.Spec().Saving
	saving.OutputDir = t.spec.OutputDir
	address, err := open.Absolute(run.StoreOf(saving))
	return err == nil && address == t.storeAddr
}

// ErrStarted is in the chain of Train's error if the store has a job of the same name and settings that has saved nothing yet,
// and the plan does not resume it.
var ErrStarted = errors.New("was already started")

// claimName returns an error if another job has claimed the name in the store, and has saved nothing yet. If that job is
// the earlier run in the output directory, which this one replaces, claimName frees the name instead.
func (t *training) claimName(ctx context.Context) error {
	head, _, err := checkpoint.ReadHead(ctx, t.store, t.run.Job)
	if errors.Is(err, objstore.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if head.Identity == "" {
		return nil
	}

	earlier, err := run.Open(t.run.Dir)
	isEarlierRun := err == nil && earlier.Job == t.run.Job && earlier.Identity == head.Identity
	if isEarlierRun && (t.plan.Resume || !mayRunElsewhere(earlier)) {
		return checkpoint.Release(ctx, t.store, t.run.Job, head)
	}

	if err := t.identify(ctx); err != nil {
		return err
	}

	switch isSameJob := head.Identity == t.run.Identity; {
	case isSameJob && t.plan.Resume:
		return nil
	case isSameJob:
		return job.BadInput(fmt.Errorf("job %s %w in %s, and may be running: resume it, or choose another name",
			t.run.Job, ErrStarted, t.location()))
	}

	return job.BadInput(fmt.Errorf("%s %w, which has other settings or data, has saved nothing yet, and may be running; "+
		"choose another name, or delete %s from the store if that job has ended",
		t.location(), ErrNameInUse, checkpoint.HeadKey(t.run.Job)))
}

// errLostJob ends a launch whose job was resumed elsewhere.
var errLostJob = errors.New("another run has claimed this job's checkpoints; to continue here, end that run, then resume the job")

// checkOwner returns errLostJob if the store shows that the unfinished job belongs to none of the ledgers of a series.
func (t *training) checkOwner(ctx context.Context, series string) error {
	head, _, err := checkpoint.ReadHead(ctx, t.store, t.run.Job)
	if err == nil && head.IsOutsideSeries(series) && !t.hasEnded(ctx) {
		return errLostJob
	}
	return nil
}
