package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"carillon/checkpoint"
	"carillon/checkpoint/shards"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/objstore"
	"carillon/objstore/open"
	"carillon/plan"
	"carillon/run"
)

// ErrNoRun is in the chain of Resume's error if a local job's output directory has no store, so nothing was trained there.
var ErrNoRun = errors.New("there is no run to resume here")

// Resume plans a job that continues from its newest checkpoint, or from step 0 if it has none. A nil runner
// means Local.
func Resume(ctx context.Context, env run.Env, r recipe.Recipe, runner Runner) (*plan.Plan, error) {
	m, err := savedManifest(ctx, r, Options{Runner: runner}.runner())
	if errors.Is(err, objstore.ErrNotExist) {
		if saved, ok := submittedByOtherVersion(ctx, r.Spec().OutputDir, runner); ok {
			return plan.Continue(ctx, env, r, saved)
		}

		p, err := plan.Make(ctx, env, r)
		if err != nil {
			return nil, err
		}
		p.Resume = true
		return p, nil
	}
	if err != nil {
		return nil, err
	}

	saved, err := savedSpec(m, r.Spec().OutputDir)
	if err != nil {
		return nil, err
	}

	p, err := plan.Continue(ctx, env, r, saved)
	if err != nil {
		return nil, err
	}
	p.DeviceSettings = m.DeviceSettings
	return p, nil
}

// CheckResume returns the error that Train would return on this machine if the plan resumes the checkpoint of a
// different job, or one beyond max_steps, or if it forks a checkpoint that is gone. It changes nothing.
func CheckResume(ctx context.Context, env run.Env, p *plan.Plan) error {
	if !p.Resume {
		return checkFork(ctx, env, p)
	}

	m, err := savedManifest(ctx, p.Recipe, Local{})
	if errors.Is(err, objstore.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	t, err := newTraining(ctx, env, p, Options{})
	if err != nil {
		return err
	}
	if err := t.checkSameJob(ctx, m); err != nil {
		return job.BadInput(err)
	}
	return t.checkMaxSteps(m)
}

// checkFork returns an error if the plan is that of a fork, and its parent lacks a checkpoint that it needs.
func checkFork(ctx context.Context, env run.Env, p *plan.Plan) error {
	if !p.Spec.IsFork() {
		return nil
	}

	t, err := newTraining(ctx, env, p, Options{})
	if err != nil {
		return err
	}

	t.storeAddr = t.spec.Store
	_, err = t.findInheritance(ctx)
	return err
}

// checkMaxSteps returns an error if the checkpoint is beyond max_steps, which a job with a constant learning rate may change.
func (t *training) checkMaxSteps(m checkpoint.Manifest) error {
	if limit := uint64(t.spec.MaxSteps); limit > 0 && m.Step > limit {
		return job.BadInput(fmt.Errorf("%s holds a checkpoint of step %d, which is more than max_steps %d; increase it",
			t.location(), m.Step, limit))
	}
	return nil
}

// savedManifest returns the manifest of a job's newest checkpoint.
func savedManifest(ctx context.Context, r recipe.Recipe, runner Runner) (checkpoint.Manifest, error) {
	spec := r.Spec()
	address, err := runner.store(ctx, spec)
	if err != nil {
		return checkpoint.Manifest{}, err
	}

	_, isLocal := runner.(Local)
	usesDefaultLocalStore := isLocal && spec.Store == ""
	if usesDefaultLocalStore {
		if _, err := os.Stat(address); err != nil {
			return checkpoint.Manifest{}, job.BadInput(fmt.Errorf("%s: %w", filepath.Dir(address), ErrNoRun))
		}
	}

	store, err := open.Interactive(ctx, address)
	if err != nil {
		return checkpoint.Manifest{}, err
	}
	return newestManifest(ctx, store, storedJobID(r, runner))
}

// storedJobID returns the ID under which the runner stores the recipe's job.
func storedJobID(r recipe.Recipe, runner Runner) job.ID {
	id := cmp.Or(r.Name, "job")
	if c, ok := runner.(Cluster); ok {
		return c.JobID(id)
	}
	return id
}

// newestManifest returns the job's newest readable manifest. If the newest checkpoint is damaged, an older manifest
// will do to identify the job, because all of them hold the same spec and the same hashes of the inputs.
func newestManifest(ctx context.Context, store objstore.Store, id job.ID) (checkpoint.Manifest, error) {
	m, err := checkpoint.Latest(ctx, store, id)
	if !errors.Is(err, checkpoint.ErrDamaged) || errors.Is(err, checkpoint.ErrDamagedHead) {
		return m, err
	}

	readable, _ := checkpoint.List(ctx, store, id)
	if len(readable) == 0 {
		return m, fmt.Errorf(
			"no checkpoint of job %s can be read, so it cannot be resumed; start it under another name or in another store: %w", id, err)
	}
	return readable[len(readable)-1], nil
}

// beginWithStore prepares a job that saves checkpoints. It locks the output directory, opens the store, finds the
// step to start from, and writes the run's first files. It rejects a store that cannot keep checkpoints, or that holds
// a different job under the same name.
func (t *training) beginWithStore(ctx context.Context) (err error) {
	if err := t.checkSparesParent(); err != nil {
		return err
	}
	if t.storeAddr, err = t.runner().store(ctx, t.spec); err != nil {
		return err
	}
	if err := t.lockDir(); err != nil {
		return err
	}

	if err := t.openStore(ctx); err != nil {
		return err
	}
	if err := t.findStartingPoint(ctx); err != nil {
		return err
	}

	var fromParent inheritance
	if t.needsParent() {
		if fromParent, err = t.findInheritance(ctx); err != nil {
			return err
		}
	}
	if err := t.begin(ctx); err != nil {
		return err
	}
	if err := t.syncSides(ctx); err != nil {
		return fmt.Errorf("the job's validation split in the store: %w", err)
	}

	// A job that starts from step 0 discards the timeline of an earlier attempt.
	if t.resumedStep == 0 {
		if err := os.RemoveAll(t.run.Path(run.TimelineFile)); err != nil {
			return err
		}
	}

	if t.needsParent() {
		return t.inherit(ctx, fromParent)
	}
	return nil
}

// ErrBadStore is in the chain of the error if a store fails a test that checkpoints depend on, such as compare-and-swap.
var ErrBadStore = errors.New("cannot keep checkpoints")

func (t *training) openStore(ctx context.Context) (err error) {
	if t.store, err = open.Interactive(ctx, t.storeAddr); err != nil {
		return err
	}

	probe := objstore.ProbeDir
	if !open.IsLocal(t.storeAddr) {
		probe = objstore.Probe
	}

	err = objstore.Broken(probe(ctx, t.store))
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if errors.Is(err, objstore.ErrTemporary) {
		return err
	}
	if err != nil {
		return fmt.Errorf("the store %s %w: %w", t.storeAddr, ErrBadStore, err)
	}
	return nil
}

// ErrHasCheckpoint is in the chain of the error if the store already has a checkpoint with a new job's name and settings.
var ErrHasCheckpoint = errors.New("already holds a checkpoint")

// findStartingPoint decides whether the job starts from step 0 or from a checkpoint in the store. An existing
// checkpoint is an error unless the plan resumes that same job. In that case, the job's data is looked up, too.
func (t *training) findStartingPoint(ctx context.Context) error {
	m, manifestErr := newestManifest(ctx, t.store, t.run.Job)
	if errors.Is(manifestErr, objstore.ErrNotExist) {
		if err := t.startFresh(ctx); err != nil {
			return err
		}
		return t.upgradeAtStart(ctx)
	}

	// The store has a checkpoint, so this may be a resumed job, which is allowed to overwrite its own run. If the plan does not
	// resume that same job, it is rejected below, with a better error.
	isResumed := func(earlier *run.Run) bool {
		return manifestErr != nil || !t.plan.Resume || earlier.Identity == m.Identity
	}
	if err := t.claimDir(isResumed); err != nil {
		return err
	}
	if manifestErr != nil {
		return manifestErr
	}

	t.deviceSettings = m.DeviceSettings
	return t.startFromCheckpoint(ctx, m)
}

// startFresh prepares a job without a checkpoint.
func (t *training) startFresh(ctx context.Context) error {
	if err := t.claimDir(t.mayStartOver); err != nil {
		return err
	}
	if err := t.claimName(ctx); err != nil {
		return err
	}

	if t.plan.Resume && !t.spec.IsFork() {
		t.env.Note("no checkpoint yet: starting from step 0")
	}
	return os.RemoveAll(t.run.Path(run.MetricsFile)) // An earlier attempt may have left metrics.
}

// startFromCheckpoint checks that the plan resumes the job that saved m, and prepares to continue that job.
func (t *training) startFromCheckpoint(ctx context.Context, m checkpoint.Manifest) (err error) {
	if !t.plan.Resume {
		return job.BadInput(t.hasCheckpointError(m))
	}

	if err := t.checkSameJob(ctx, m); err != nil {
		return job.BadInput(err)
	}
	if err := t.loadStoredData(ctx, m.DataHash); err != nil {
		return err
	}

	if !t.leavesCheckToNodes(ctx) {
		if m, err = t.recoverCheckpoint(ctx, m); err != nil {
			return err
		}
	}
	if err := t.upgradeAt(m); err != nil {
		return err
	}
	return t.resumeFrom(m)
}

// leavesCheckToNodes reports whether this machine can skip downloading the newest checkpoint to check it for damage.
// It can if a cluster's nodes are about to load that checkpoint anyway: should they find damage, the leader falls back
// to an older one. No node would load it if no steps remain, or if its manifest is unreadable.
func (t *training) leavesCheckToNodes(ctx context.Context) bool {
	if _, isLocal := t.runner().(Local); isLocal || t.data == nil {
		return false
	}

	m, err := checkpoint.Latest(ctx, t.store, t.run.Job)
	return err == nil && !t.isLast(m)
}

// isLast reports whether the job runs no step after a checkpoint. t.data must be set.
func (t *training) isLast(m checkpoint.Manifest) bool {
	stoppedEarly := m.BestSoFar != nil && t.spec.StopsEarly(m.BestSoFar.Since)
	return stoppedEarly || m.Step >= t.spec.LastStep(t.spec.TotalSteps(t.data.train))
}

// finishedCheckpoint returns the newest checkpoint, if it leaves nothing for nodes to do. Call it after beginWithStore.
func (t *training) finishedCheckpoint(ctx context.Context) (_ checkpoint.Manifest, ok bool) {
	m, err := checkpoint.Latest(ctx, t.store, t.run.Job)
	return m, err == nil && t.isLast(m) && !m.EvalDue
}

// recoverCheckpoint verifies the newest checkpoint m, and returns the checkpoint to resume from. If m is damaged,
// it rolls the job back to the newest intact checkpoint. If there is none, the returned manifest has step 0.
func (t *training) recoverCheckpoint(ctx context.Context, m checkpoint.Manifest) (checkpoint.Manifest, error) {
	rollback, err := checkpoint.Recover(ctx, t.store, t.run.Job)
	if err != nil {
		return m, fmt.Errorf("the newest checkpoint: %w", err)
	}
	if rollback == nil {
		return m, nil
	}

	t.env.Note(rollback.String())
	if rollback.To == "" {
		m.Step = 0
		return m, nil // The job starts again, with the same data.
	}
	return checkpoint.Latest(ctx, t.store, t.run.Job)
}

// location returns where the job is stored, for messages.
func (t *training) location() string { return cmp.Or(t.spec.Store, t.run.Dir) }

// locationKey returns the recipe key with which the user can choose another location.
func (t *training) locationKey() string {
	_, isLocal := t.runner().(Local)

	switch {
	case !isLocal: // A cluster has only one store, so only the job's name can change.
		return "name"
	case t.spec.Store != "":
		return "store"
	}
	return "output_dir"
}

// loadStoredData describes a resumed job's tokenized data in t.data. If its copies are missing or damaged,
// t.data stays nil, and t.begin tokenizes the data files again.
func (t *training) loadStoredData(ctx context.Context, hash string) (err error) {
	t.data, err = t.findShard(ctx, hash)
	if errors.Is(err, shards.ErrDamaged) || errors.Is(err, objstore.ErrNotExist) {
		t.env.Note(fmt.Sprintf("the job's tokenized dataset is lost (%v): reading its source again, which must not have changed", err))
		return nil
	}
	if err != nil {
		return fmt.Errorf("load the job's dataset from the store: %w", err)
	}
	return nil
}

// resumeFrom records the checkpoint's step, checks that it is not beyond the job's last step, and tells the user.
// If the store has lost the tokenized data, only max_steps is checked, because an epoch's length depends on the data.
func (t *training) resumeFrom(m checkpoint.Manifest) error {
	t.run.Steps = m.Step
	t.resumedStep = m.Step
	if err := t.checkMaxSteps(m); err != nil {
		return err
	}

	if t.data == nil {
		t.env.Note(fmt.Sprintf("resuming from step %d", m.Step))
		return nil
	}

	switch steps := t.spec.TotalSteps(t.data.train); {
	case m.Step > t.spec.LastStep(steps):
		return job.BadInput(fmt.Errorf("%s holds a checkpoint of step %d, so the job cannot pause after step %d",
			t.location(), m.Step, t.PauseAfter))
	case m.Step == steps && !m.EvalDue:
		t.env.Note(fmt.Sprintf("the job has already finished, at step %d", m.Step))
	default:
		t.env.Note(fmt.Sprintf("resuming from step %d", m.Step))
	}
	return nil
}
