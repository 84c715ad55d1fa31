package launch

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/gofrs/flock"

	"carillon/checkpoint"
	"carillon/checkpoint/inputs"
	"carillon/hub"
	"carillon/internal/durable"
	"carillon/job"
	"carillon/objstore"
	"carillon/objstore/open"
	"carillon/shard"
)

// openOutputDir creates the output directory, if needed, and locks it for this process.
func (r *run) openOutputDir(ctx context.Context) (unlock func(), err error) {
	if err := os.MkdirAll(filepath.Join(r.dir, LogDir), 0o755); err != nil {
		return nil, err
	}
	lock := flock.New(filepath.Join(r.dir, "lock"))
	switch ok, err := lock.TryLock(); {
	case err != nil:
		return nil, fmt.Errorf("lock the output directory: %w", err)
	case !ok:
		return nil, fmt.Errorf("%s: another carillon is running in this output directory; choose another --out, or wait", r.dir)
	}
	unlock = func() { _ = lock.Close() }
	if err = r.openStore(ctx); err == nil {
		err = r.compareWithStore(ctx)
	}
	if err == nil {
		err = WriteRecipe(r.dir, r.Job, r.Spec)
	}
	if err != nil {
		unlock()
		return nil, err
	}
	return unlock, nil
}

// RecipeFile returns the name of a job's recipe in its output directory.
func RecipeFile(id job.ID) string { return string(id) + ".yaml" }

// WriteRecipe writes a job's recipe, with all defaults and changes, into dir.
func WriteRecipe(dir string, id job.ID, spec job.Spec) error {
	spec.BaseModel, spec.InitFrom = hub.Portable(spec.BaseModel), hub.Portable(spec.InitFrom)
	text, err := spec.YAML()
	if err != nil {
		return err
	}
	head := fmt.Sprintf("# The recipe of job %s, with all settings.\n", id)
	return durable.WriteFile(filepath.Join(dir, RecipeFile(id)), append([]byte(head), text...), 0o644)
}

// openStore opens the store and checks that it can keep checkpoints.
func (r *run) openStore(ctx context.Context) (err error) {
	if r.store, err = open.Interactive(ctx, r.storeAddr); err != nil {
		return err
	}
	switch err := objstore.Broken(objstore.Probe(ctx, r.store)); {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, objstore.ErrTemporary):
		return err
	case err != nil:
		return fmt.Errorf("the store %s cannot keep checkpoints (carillon store check says more): %w", r.storeAddr, err)
	}
	return nil
}

// compareWithStore checks that the store holds this job, if it is resumed, or no job
// otherwise.
func (r *run) compareWithStore(ctx context.Context) error {
	m, err := newestManifest(ctx, r.store, r.Job)
	if errors.Is(err, objstore.ErrNotExist) {
		if r.Resume {
			r.View.Note("no checkpoint yet: starting from step 0")
		}
		return r.removeMetrics()
	}
	if err != nil {
		return err
	}
	if !r.Resume {
		return fmt.Errorf("%s already holds a checkpoint of step %d: continue with --resume, or choose another %s", r.location(), m.Step, r.locationFlag())
	}
	saved, err := job.DecodeSpec(m.Spec)
	if err != nil {
		return err
	}
	if diff := differences(r.Spec, saved); len(diff) > 0 {
		return fmt.Errorf("%s holds another job: %s; change the recipe back, or choose another %s%s", r.location(), diff[0], r.locationFlag(), r.longerHint(diff))
	}
	if want := hex.EncodeToString(r.base.Hash[:]); m.BaseHash != want {
		return fmt.Errorf("%s was trained on a base model with hash %.16s, but that of %s is now %.16s", r.location(), m.BaseHash, r.Spec.BaseModel, want)
	}
	if err := checkFormat(r.Spec, m); err != nil {
		return fmt.Errorf("%s: %w; or choose another %s and train anew", r.location(), err, r.locationFlag())
	}
	if m, err = r.recoverCheckpoint(ctx, m); err != nil {
		return err
	}
	return r.loadStoredData(ctx, m)
}

// checkFormat refuses a job of this recipe, base model and data that another version of this program
// has begun, if the two versions compute other bits.
func checkFormat(s job.Spec, m checkpoint.Manifest) error {
	base, err1 := hex.DecodeString(m.BaseHash)
	data, err2 := hex.DecodeString(m.DataHash)
	if err := errors.Join(err1, err2); err != nil || len(base) != 32 || len(data) != 32 {
		return fmt.Errorf("the manifest has hashes %q and %q; want 64 hex digits each", m.BaseHash, m.DataHash)
	}
	if id := s.Identity([32]byte(base), [32]byte(data)); hex.EncodeToString(id[:]) != m.Identity {
		return errors.New("this job was begun by another version of carillon, which computes other bits: finish it with that version")
	}
	return nil
}

// recoverCheckpoint goes back to the newest complete checkpoint, or to the start, if the
// newest is damaged.
func (r *run) recoverCheckpoint(ctx context.Context, m checkpoint.Manifest) (checkpoint.Manifest, error) {
	back, err := checkpoint.Recover(ctx, r.store, r.Job)
	if err != nil {
		return m, fmt.Errorf("the newest checkpoint: %w", err)
	}
	if back == nil {
		return m, nil
	}
	r.View.Note(back.String())
	if back.To == "" {
		m.Step = 0
		return m, nil // the start has the same data
	}
	return checkpoint.Latest(ctx, r.store, r.Job)
}

// location says in messages where the run is kept, and locationFlag how to choose another place.
func (r *run) location() string { return cmp.Or(r.Spec.Store, r.dir) }

func (r *run) locationFlag() string {
	if len(r.Command) == 0 { // the job is for a cluster, which has one store
		return "--name"
	}
	if r.Spec.Store != "" {
		return "--store"
	}
	return "--out"
}

// loadStoredData loads the data set from the store, because a resumed
// job never reads its source.
func (r *run) loadStoredData(ctx context.Context, m checkpoint.Manifest) error {
	d, err := fetchData(ctx, r.store, m.DataHash, r.dir)
	if errors.Is(err, shard.ErrDamaged) || errors.Is(err, objstore.ErrNotExist) {
		_ = inputs.ReportDamage(ctx, r.store, checkpoint.ShardKey(m.DataHash), err) // so that it is replaced; else a node reports it
		r.View.Note(fmt.Sprintf("the store has lost the job's data set (%v): reading its source again, which must not have changed", err))
		return nil
	}
	if err != nil {
		return fmt.Errorf("load the job's data set from the store: %w", err)
	}
	r.Data = d
	if steps := r.Spec.TotalSteps(d.Train); m.Step > steps {
		return fmt.Errorf("%s holds a checkpoint of step %d, which is more than max_steps %d; want a larger number", r.location(), m.Step, steps)
	}
	if m.Step == r.Spec.TotalSteps(d.Train) && !m.EvalDue {
		r.View.Note(fmt.Sprintf("all %d steps are done already", m.Step))
	} else {
		r.View.Note(fmt.Sprintf("resuming from step %d", m.Step))
	}
	return nil
}

// removeMetrics removes the metrics of a run that left no checkpoint.
func (r *run) removeMetrics() error {
	err := os.Remove(filepath.Join(r.dir, MetricsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// CheckRun returns an error if a checkpoint is of another job than the run in an output directory:
// one with another recipe or other data. It accepts a directory that lacks these files.
func CheckRun(dir string, m checkpoint.Manifest) error {
	saved, err := job.DecodeSpec(m.Spec)
	if err != nil {
		return err
	}
	if spec, err := job.Load(filepath.Join(dir, RecipeFile(m.Job))); err == nil {
		if diff := differences(spec.WithResolved(saved), saved); len(diff) > 0 {
			return fmt.Errorf("%w, not the run in %s: %s", checkpoint.ErrOtherJob, dir, diff[0])
		}
	}
	data, err := shard.Open(filepath.Join(dir, DataFile))
	if err != nil {
		return nil
	}
	defer data.Close()
	if data.Hash().String() != m.DataHash {
		return fmt.Errorf("%w, not the run in %s: its data has hash %.16s, and the run's %.16s", checkpoint.ErrOtherJob, dir, m.DataHash, data.Hash())
	}
	return nil
}
