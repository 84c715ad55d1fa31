package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"carillon"
	"carillon/job"
	"carillon/serve/internal/httperr"
	"carillon/serve/keys"
)

// Delete deletes a job in any state, with its model, its copy of the data, its checkpoints and its temporary files. The uploaded
// files stay. After an error it can be repeated.
func (q *Queue) Delete(ctx context.Context, id string) error {
	return q.erase(ctx, id, func(j *Job) error {
		if err := os.Remove(filepath.Join(q.jobDir(id), recordFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		q.jobs = slices.DeleteFunc(q.jobs, func(other *Job) bool { return other == j })
		q.Env.Note("job " + id + ": the job is deleted" + byKey(keys.In(ctx).Name))
		return os.RemoveAll(q.jobDir(id))
	})
}

// DeleteModel is Delete for the job that has made a model, but keeps its record and its events.
func (q *Queue) DeleteModel(ctx context.Context, model string) error {
	made, ok := q.jobOfModel(model)
	if !ok || made.AdapterSHA256 == "" {
		if _, err := q.Models.Find(model); err != nil {
			return err
		}
		return httperr.New(http.StatusForbidden, "not_fine_tuned",
			"model %s is the operator's: only those of this server's jobs can be deleted", model)
	}
	return q.erase(ctx, made.ID, func(j *Job) error {
		next := *j
		next.AdapterSHA256 = ""
		next.Result.Downloads = nil
		return q.save(j, next, "its model is deleted"+byKey(keys.In(ctx).Name))
	})
}

// erase stops a job and removes its run. It then calls finish, while q.mu is held. Until then it needs no free disk space.
func (q *Queue) erase(ctx context.Context, id string, finish func(*Job) error) error {
	done, err := q.beginErasing(id, keys.In(ctx))
	if err != nil {
		return err
	}
	if done != nil {
		<-done
	}
	err = q.removeRun(context.WithoutCancel(ctx), id)
	q.mu.Lock()
	defer q.mu.Unlock()
	j, _ := q.find(id) // only this call can remove it
	j.deleting = false
	if err != nil {
		return err
	}
	return finish(j)
}

// beginErasing cancels a job, and keeps others from using it. done is nil unless it has an attempt.
func (q *Queue) beginErasing(id string, key keys.Key) (done <-chan struct{}, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	j, err := q.findOwn(id, key)
	if err != nil {
		return nil, err
	}
	if j.deleting {
		return nil, httperr.Conflict("job %s is being deleted", id)
	}
	for _, other := range q.jobs {
		if err := q.checkUnneeded(*j, *other); err != nil {
			return nil, err
		}
	}
	j.deleting = true
	j.changedBy = key.Name
	if !j.IsFinal() {
		j.State, j.Finished = job.Cancelled, time.Now()
		_ = q.save(j, *j, "") // so that a restart does not train it, if the disk has room for that
	}
	q.Models.Remove(j.ModelID())
	if j.attempt == nil {
		return nil, nil
	}
	j.attempt.stop(carillon.ErrDiscard)
	close(j.attempt.deleted)
	return j.attempt.done, nil
}

func (q *Queue) removeRun(ctx context.Context, id string) error {
	if err := q.removeFromCluster(ctx, id); err != nil {
		return err
	}
	q.exporting.Lock()
	defer q.exporting.Unlock()
	scratch, err := filepath.Glob(filepath.Join(q.scratchDir(), id+"-*"))
	for _, dir := range append(scratch, q.RunDir(id)) {
		err = errors.Join(err, os.RemoveAll(dir))
		q.Models.Forget(dir)
	}
	return err
}

// checkUnneeded returns an error if another job, or its adapter, needs the model that a job has made.
func (q *Queue) checkUnneeded(made, other Job) error {
	var recipe struct {
		Base string `json:"base_model"`
	}
	_ = json.Unmarshal(other.Recipe, &recipe) // the server has written it
	isBase := strings.HasPrefix(recipe.Base, q.RunDir(made.ID))
	switch {
	case !other.IsFinal() && (isBase || other.Model == made.ModelID()):
		return httperr.Conflict("job %s still needs model %s: wait for it to finish, or cancel it", other.ID, made.ModelID())
	case isBase && other.AdapterSHA256 != "" && !other.Result.IsFullModel:
		return httperr.Conflict("model %s is the base of %s: delete that first", made.ModelID(), other.ModelID())
	}
	return nil
}
