package carillon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"carillon/checkpoint"
	"carillon/export/inspect"
	"carillon/job"
	"carillon/objstore"
	"carillon/objstore/open"
	"carillon/run"
)

// StoredJob locates a job's checkpoints. Empty fields are filled in from a run's directory, if there is one.
type StoredJob struct {
	// Store is a directory or s3://BUCKET/PREFIX. The default is the run's store.
	Store string
	// Job is the job's ID. The default is the run's job, or the only job in the store.
	Job job.ID
	// User is the current user. A cluster stores a job as NAME@OWNER, so if Job is a plain name, Open first looks for
	// that name with User as the owner.
	User string

	// Modifies means that the caller will change or delete checkpoints. A store outside the run's directory must then
	// be given in Store, because the run may be a copy whose recipe still points to the original's store.
	Modifies bool
}

// StoredJob.Open wraps these errors.
var (
	// ErrNoCheckpoints means that a run's checkpoint store is not at the recorded location.
	ErrNoCheckpoints = errors.New("has no store of checkpoints")
	// ErrWhichJob means that a store has several jobs, and none was named.
	ErrWhichJob = errors.New("holds several jobs")
)

// Open opens the store and finds the job in it, which must have a checkpoint. runDir may be "" if Store is set.
func (j StoredJob) Open(ctx context.Context, runDir string) (objstore.Store, job.ID, error) {
	j, err := j.completedBy(runDir)
	if err != nil {
		return nil, "", err
	}

	store, err := open.Interactive(ctx, j.Store)
	if err != nil {
		return nil, "", err
	}

	id := j.Job
	switch {
	case id == "":
		if id, err = onlyJob(ctx, store, j.Store); err != nil {
			return nil, "", err
		}
	case checkpoint.MayExist(ctx, store, id.OwnedBy(j.User)):
		id = id.OwnedBy(j.User)
	}

	head, _, err := checkpoint.ReadHead(ctx, store, id)
	if errors.Is(err, checkpoint.ErrDamagedHead) {
		return store, id, nil // The checkpoints can still be listed and restored.
	}
	if errors.Is(err, objstore.ErrNotExist) {
		if stored, _ := checkpoint.List(ctx, store, id); len(stored) > 0 {
			return store, id, nil
		}
	}

	isEmptyHead := err == nil && head.Manifest == ""
	if isEmptyHead || errors.Is(err, objstore.ErrNotExist) {
		return nil, "", fmt.Errorf("%s: job %s has no checkpoint yet", j.Store, id)
	}
	return store, id, err
}

// completedBy fills in the empty fields from the run in runDir.
func (j StoredJob) completedBy(runDir string) (StoredJob, error) {
	// A run's directory that has lost its run.json still has its store, but names neither a job nor another store.
	lacksRecord := inspect.KindOf(runDir) == inspect.Run && !run.Is(runDir)
	if runDir != "" && !lacksRecord {
		r, err := run.Open(runDir)
		if err != nil {
			return j, err
		}
		recipe, err := r.Settings()
		if err != nil {
			return j, err
		}

		if recipeStore := recipe.Spec().Store; j.Store == "" && recipeStore != "" {
			if !run.IsTrustedStore(recipeStore) || j.Modifies {
				return j, job.BadInput(fmt.Errorf("%s %w; its recipe names %s", runDir, ErrNoCheckpoints, recipeStore))
			}
			j.Store = recipeStore
		}
		j.Job = cmp.Or(j.Job, r.Job)
	}

	j.Store = cmp.Or(j.Store, filepath.Join(runDir, run.StoreDir))

	// A missing local store is detected here, because opening it would create it.
	if _, err := os.Stat(j.Store); err != nil && open.IsLocal(j.Store) {
		return j, job.BadInput(fmt.Errorf("%s %w: %w", cmp.Or(runDir, "this machine"), ErrNoCheckpoints, err))
	}
	return j, nil
}

// onlyJob returns the one job that has checkpoints in a store. It is an error if there are none or several.
func onlyJob(ctx context.Context, store objstore.Store, path string) (job.ID, error) {
	var ids []string
	err := store.List(ctx, "", func(key string) error {
		if id, _, _ := strings.Cut(key, "/"); key == checkpoint.HeadKey(job.ID(id)) {
			ids = append(ids, id)
		}
		return nil
	})
	if err != nil {
		return "", err
	}

	switch {
	case len(ids) == 0:
		return "", fmt.Errorf("%s holds no checkpoints", path)
	case len(ids) > 1:
		return "", fmt.Errorf("%s %w: %s", path, ErrWhichJob, strings.Join(ids, ", "))
	}
	return job.ID(ids[0]), nil
}
