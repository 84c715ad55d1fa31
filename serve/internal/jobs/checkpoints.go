package jobs

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"carillon"
	"carillon/checkpoint"
	"carillon/export"
	"carillon/internal/diskspace"
	"carillon/internal/durable"
	"carillon/job"
	"carillon/objstore"
	"carillon/objstore/open"
	"carillon/run"
	"carillon/train"
)

// Checkpoint is a saved state of a job.
type Checkpoint struct {
	Model   string // the id under which it is served
	Created time.Time
	Metrics train.Metrics // the metrics of the saved step; only Step is set if they are unknown

	name string // the checkpoint's name in the store
}

// checkpointMark separates the two parts of a checkpoint's model id, as in "MODEL:ckpt-step-100".
const checkpointMark = ":ckpt-step-"

// Checkpoints lists a job's stored checkpoints, the oldest first.
func (rs *Results) Checkpoints(ctx context.Context, id string) ([]Checkpoint, error) {
	all, _, err := rs.checkpoints(ctx, id)
	return all, err
}

func (rs *Results) checkpoints(ctx context.Context, id string) (all []Checkpoint, store objstore.Store, err error) {
	j, err := rs.queue.Get(id)
	if err != nil {
		return nil, nil, err
	}
	if !run.Is(rs.config.RunDir(id)) {
		return nil, nil, nil
	}

	r, store, err := rs.openRun(ctx, id)
	if err != nil {
		return nil, nil, err
	}

	// Whatever could be read is returned along with the first error.
	manifests, listErr := checkpoint.List(ctx, store, job.ID(id))
	events, eventsErr := rs.queue.Events(id)
	curve, curveErr := r.Curve()

	for _, m := range manifests {
		c := Checkpoint{Model: fmt.Sprint(j.ModelID(), checkpointMark, m.Step), Created: j.Created, name: m.Name()}
		if i := slices.IndexFunc(events, func(e Event) bool { return e.Saved >= m.Step }); i >= 0 {
			c.Created = events[i].Time
		}
		if i := slices.IndexFunc(curve, func(x train.Metrics) bool { return x.Step == m.Step }); i >= 0 {
			c.Metrics = curve[i]
		}
		c.Metrics.Step = m.Step
		all = append(all, c)
	}
	return all, store, cmp.Or(listErr, eventsErr, curveErr)
}

// openRun opens the run of a job, and its store.
func (rs *Results) openRun(ctx context.Context, id string) (*carillon.Run, objstore.Store, error) {
	r, err := carillon.OpenRun(rs.config.RunDir(id))
	if err != nil {
		return nil, nil, err
	}
	recipe, err := r.Settings()
	if err != nil {
		return nil, nil, err
	}

	store, err := open.Interactive(ctx, cmp.Or(recipe.Spec().Store, r.Path(run.StoreDir)))
	return r, store, err
}

// checkpointModel lets clients query a checkpoint like a model. The model catalog calls it for an id that it does not
// know. It exports the checkpoint if necessary, and returns the directory, or "" if the id names no checkpoint.
func (rs *Results) checkpointModel(ctx context.Context, model string) (path string, err error) {
	finalModel, _, _ := strings.Cut(model, checkpointMark)
	j, ok := rs.queue.jobOfModel(finalModel)
	if !ok {
		return "", nil
	}

	rs.scratch.exporting.Lock()
	defer rs.scratch.exporting.Unlock()

	// After an error, the list may be partial. The error matters only if the wanted checkpoint is missing.
	all, store, err := rs.checkpoints(ctx, j.ID)
	i := slices.IndexFunc(all, func(c Checkpoint) bool { return c.Model == model })
	if i < 0 {
		return "", err
	}

	path = filepath.Join(rs.config.scratchDir(), fmt.Sprint(j.ID, "-step-", all[i].Metrics.Step))
	_, statErr := os.Stat(path)
	isExported := statErr == nil
	if !isExported {
		if err := diskspace.Check(rs.config.Dir, diskReserve); err != nil {
			return "", err
		}
		if err := durable.MkdirAll(rs.config.scratchDir(), 0o700); err != nil {
			return "", err
		}
		if _, err := export.FromStore(ctx, store, export.Job{ID: job.ID(j.ID), State: all[i].name}, path, ""); err != nil {
			return "", err
		}
	}

	return path, rs.scratch.keepExport(path)
}
