package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"carillon"
	"carillon/checkpoint"
	"carillon/job"
	"carillon/model/export"
	"carillon/objstore"
	"carillon/objstore/open"
	"carillon/run"
	"carillon/serve/httperr"
	"carillon/train"
)

// Checkpoint is a saved state of a job.
type Checkpoint struct {
	Model   string // the id under which it is served
	Created time.Time
	Metrics train.Metrics // of its step; if these are not known, only the step is set

	name string // in the store
}

// checkpointMark stands between the id of a job's model and the step of a checkpoint.
const checkpointMark = ":ckpt-step-"

// Checkpoints returns the checkpoints that the store has of a job, the oldest first.
func (q *Queue) Checkpoints(ctx context.Context, id string) ([]Checkpoint, error) {
	all, _, err := q.checkpoints(ctx, id)
	return all, err
}

func (q *Queue) checkpoints(ctx context.Context, id string) (all []Checkpoint, store objstore.Store, err error) {
	j, err := q.Job(id)
	if err != nil || !run.Is(q.RunDir(id)) {
		return nil, nil, err
	}
	r, store, err := q.openRun(ctx, id)
	if err != nil {
		return nil, nil, err
	}
	manifests, err1 := checkpoint.List(ctx, store, job.ID(id))
	events, err2 := q.Events(id)
	curve, err3 := r.Curve()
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
	return all, store, cmp.Or(err1, err2, err3)
}

// openRun opens the run of a job, and its store.
func (q *Queue) openRun(ctx context.Context, id string) (*carillon.Run, objstore.Store, error) {
	r, err := carillon.OpenRun(q.RunDir(id))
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

// checkpointModel implements models.Catalog.Missing. It exports a checkpoint on first use.
func (q *Queue) checkpointModel(ctx context.Context, model string) (path string, err error) {
	final, _, _ := strings.Cut(model, checkpointMark)
	j, ok := q.jobOfModel(final)
	if !ok {
		return "", nil
	}
	all, store, err := q.checkpoints(ctx, j.ID)
	i := slices.IndexFunc(all, func(c Checkpoint) bool { return c.Model == model })
	if i < 0 {
		return "", err
	}
	path = filepath.Join(q.RunDir(j.ID), fmt.Sprint("step-", all[i].Metrics.Step))
	if _, err = os.Stat(path); err != nil {
		_, err = export.FromStore(ctx, store, export.Job{ID: job.ID(j.ID), State: all[i].name}, path, "")
	}
	return path, err
}

func (q *Queue) jobOfModel(model string) (_ Job, ok bool) {
	for _, j := range q.Jobs() {
		if j.ModelID() == model {
			return j, true
		}
	}
	return Job{}, false
}

// DeleteModel deletes the run of the job that has made a model. Checkpoints in a cluster's store stay there.
func (q *Queue) DeleteModel(model string) error {
	if _, err := q.Models.Find(model); err != nil {
		return err
	}
	made, ok := q.jobOfModel(model)
	if !ok {
		return httperr.New(http.StatusForbidden, "not_fine_tuned",
			"model %s is the operator's: only those of this server's jobs can be deleted", model)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, j := range q.jobs {
		if err := q.checkUnneeded(made, *j); err != nil {
			return err
		}
	}
	j, err := q.find(made.ID)
	made.AdapterSHA256 = ""
	if err = errors.Join(err, q.save(j, made, "its model is deleted")); err != nil {
		return err
	}
	q.Models.Remove(model)
	return os.RemoveAll(q.RunDir(j.ID))
}

// madeFullModel reports whether a job's result is a full model. Its recipe's spec may leave the task to the data.
func (q *Queue) madeFullModel(j Job, spec job.Spec) bool {
	if r, err := carillon.OpenRun(q.RunDir(j.ID)); err == nil {
		spec.TaskType = r.Task
	}
	return spec.ExportsFullModel()
}

// checkUnneeded returns an error if another job, or its adapter, needs the model that a job has made.
func (q *Queue) checkUnneeded(made, other Job) error {
	recipe, err := parseRecipe(other.ID, other.Recipe)
	isBase := err == nil && strings.HasPrefix(recipe.Spec().BaseModel, q.RunDir(made.ID))
	switch {
	case !other.IsFinal() && (isBase || other.Model == made.ModelID()):
		return httperr.Conflict("job %s still needs model %s: wait for it to finish, or cancel it", other.ID, made.ModelID())
	case isBase && other.AdapterSHA256 != "" && !q.madeFullModel(other, recipe.Spec()):
		return httperr.Conflict("model %s is the base of %s: delete that first", made.ModelID(), other.ModelID())
	}
	return nil
}
