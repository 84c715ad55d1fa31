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

	"carillon/job"
	"carillon/launch/isolate"
	"carillon/serve/internal/httperr"
	"carillon/serve/keys"
)

// Delete deletes a job in any state, with its model, its copy of the data, its checkpoints and its temporary files. The
// uploaded files stay. After an error, Delete can be called again.
func (q *Queue) Delete(ctx context.Context, id string) error {
	return q.erase(ctx, id, func(j *Job) error {
		if err := os.Remove(filepath.Join(q.config.jobDir(id), recordFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}

		q.jobs = slices.DeleteFunc(q.jobs, func(other *Job) bool { return other == j })
		q.config.Env.Note("job " + id + ": the job is deleted" + byKey(keys.In(ctx).Name))
		return os.RemoveAll(q.config.jobDir(id))
	})
}

// DeleteModel deletes a fine-tuned model with the files of its job, but keeps the job's record and events.
func (q *Queue) DeleteModel(ctx context.Context, model string) error {
	producer, ok := q.jobOfModel(model)
	if !ok || producer.AdapterSHA256 == "" {
		if _, err := q.config.Models.Find(model); err != nil {
			return err
		}
		return httperr.New(http.StatusForbidden, "not_fine_tuned",
			"model %s is the operator's: only those of this server's jobs can be deleted", model)
	}

	return q.erase(ctx, producer.ID, func(j *Job) error {
		next := *j
		next.AdapterSHA256 = ""
		next.Result.Downloads = nil
		return q.save(j, next, "its model is deleted"+byKey(keys.In(ctx).Name))
	})
}

// erase stops a job, deletes its run directory, and then calls updateRecord with q.mu held. It works on a full disk,
// because no write has to succeed until the run's space has been freed.
func (q *Queue) erase(ctx context.Context, id string, updateRecord func(*Job) error) error {
	done, err := q.beginErasing(id, keys.In(ctx))
	if err != nil {
		return err
	}
	if done != nil {
		<-done
	}

	removeErr := q.removeRun(context.WithoutCancel(ctx), id)

	q.mu.Lock()
	defer q.mu.Unlock()

	// Clear j.deleting even after an error, so that the deletion can be retried. find cannot fail: while the flag was
	// set, no other request could delete the job.
	j, _ := q.find(id)
	j.deleting = false
	if removeErr != nil {
		return removeErr
	}
	return updateRecord(j)
}

// beginErasing cancels a job, and marks it as being deleted, so that nothing else uses it. If the worker is handling
// the job, the returned channel is closed when the worker has let go of it. Otherwise the channel is nil.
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
		j.State = job.Cancelled
		j.Finished = time.Now()

		// Save the cancellation, so that a restarted server does not train the job. Ignore an error, because a full
		// disk must not prevent the deletion.
		_ = q.save(j, *j, "")
	}
	q.config.Models.Remove(j.ModelID())

	if j.attempt == nil {
		return nil, nil
	}
	j.attempt.stop(isolate.ErrDiscard)
	close(j.attempt.deleted)
	return j.attempt.done, nil
}

// removeRun removes a job from the cluster, and deletes its run and its temporary directories.
func (q *Queue) removeRun(ctx context.Context, id string) error {
	if err := q.removeFromCluster(ctx, id); err != nil {
		return err
	}

	q.scratch.exporting.Lock()
	defer q.scratch.exporting.Unlock()

	var dirs []string
	tempNames, err := fs.Glob(os.DirFS(q.config.scratchDir()), id+"-*")
	for _, name := range tempNames {
		dirs = append(dirs, filepath.Join(q.config.scratchDir(), name))
	}
	dirs = append(dirs, q.config.RunDir(id))

	// Remove as much as possible, even after an error.
	for _, dir := range dirs {
		err = errors.Join(err, os.RemoveAll(dir))
		q.config.Models.Forget(dir)
	}
	return err
}

// DeleteFile deletes an uploaded file, unless a job still needs it. It holds q.mu throughout, so that no job that
// uses the file can be created in the meantime.
func (q *Queue) DeleteFile(id string) error {
	q.mu.Lock()
	defer q.mu.Unlock()

	if _, err := q.files.Get(id); err != nil {
		return err
	}
	for _, j := range q.jobs {
		usesFile := j.TrainingFile == id || j.ValidationFile == id
		if usesFile && !j.IsFinal() {
			return httperr.Conflict("job %s still needs file %s: wait for it to finish, or cancel it", j.ID, id)
		}
	}

	return q.files.remove(id)
}

// checkUnneeded returns an error if the second job depends on the model that the first job has produced, so that this
// model must not be deleted. A job depends on a model until it has finished fine-tuning it, and beyond that if the
// job's result is an adapter on that model.
func (q *Queue) checkUnneeded(producer, other Job) error {
	var recipe struct {
		Base string `json:"base_model"`
	}
	_ = json.Unmarshal(other.Recipe, &recipe) // The server wrote this JSON itself.
	isBase := strings.HasPrefix(recipe.Base, q.config.RunDir(producer.ID))

	switch {
	case !other.IsFinal() && (isBase || other.Model == producer.ModelID()):
		return httperr.Conflict("job %s still needs model %s: wait for it to finish, or cancel it", other.ID, producer.ModelID())
	case isBase && other.AdapterSHA256 != "" && !other.Result.IsFullModel:
		return httperr.Conflict("model %s is the base of %s: delete that first", producer.ModelID(), other.ModelID())
	}
	return nil
}
