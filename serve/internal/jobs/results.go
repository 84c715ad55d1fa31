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
	"carillon/internal/diskspace"
	"carillon/internal/durable"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/model/export"
	"carillon/objstore"
	"carillon/objstore/open"
	"carillon/run"
	"carillon/train"
)

// Result is what lists and pages show of a run that has finished.
type Result struct {
	Task        tasks.Task        `json:"task_type"`
	Method      string            `json:"method"`
	IsFullModel bool              `json:"full_model,omitempty"`
	Headline    *metrics.Headline `json:"headline,omitempty"` // nil: it was not evaluated
	Verdict     string            `json:"verdict,omitempty"`  // see metrics.Scores.Verdict
	Scores      metrics.Values    `json:"scores,omitempty"`
	Warnings    []string          `json:"warnings,omitempty"`
	Downloads   []string          `json:"downloads,omitempty"` // kinds of Downloads
}

// maxWarnings bounds a job's record. Its events have all warnings.
const maxWarnings = 20

// ResultOf returns the Result of a run, with the warnings among its job's events.
func (q *Queue) ResultOf(r *carillon.Run, events []Event) Result {
	result := Result{Task: r.Task, Method: r.Method, IsFullModel: r.ExportsFullModel(), Downloads: downloadsOf(r)}
	var warnings []string
	if r.Scores != nil {
		result.Headline = new(r.Scores.Main())
		result.Scores = r.Scores.Values
		result.Verdict = r.Scores.Verdict()
		warnings = append(warnings, result.Headline.Doubt())
	}
	if r.NotEvaluated != "" {
		warnings = append(warnings, "the model was not evaluated: "+r.NotEvaluated)
	}
	for _, text := range slices.Concat(warnings, r.Warnings, Warnings(events)) {
		if text = shorten(q.WithoutPaths(text)); text != "" && !slices.Contains(result.Warnings, text) {
			result.Warnings = append(result.Warnings, text)
		}
	}
	if n := len(result.Warnings) - maxWarnings; n > 0 {
		result.Warnings = append(result.Warnings[:maxWarnings], fmt.Sprintf("the job's messages have %d more warnings", n))
	}
	return result
}

// Warnings returns the different warnings among events.
func Warnings(events []Event) (all []string) {
	for _, e := range events {
		if e.Level == "warn" && !slices.Contains(all, e.Message) {
			all = append(all, e.Message)
		}
	}
	return all
}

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
	q.exporting.Lock()
	defer q.exporting.Unlock()
	all, store, err := q.checkpoints(ctx, j.ID)
	i := slices.IndexFunc(all, func(c Checkpoint) bool { return c.Model == model })
	if i < 0 {
		return "", err
	}
	path = filepath.Join(q.scratchDir(), fmt.Sprint(j.ID, "-step-", all[i].Metrics.Step))
	if _, err = os.Stat(path); err != nil {
		if err := diskspace.Check(q.Dir, diskReserve); err != nil {
			return "", err
		}
		if err := durable.MkdirAll(q.scratchDir(), 0o700); err != nil {
			return "", err
		}
		if _, err := export.FromStore(ctx, store, export.Job{ID: job.ID(j.ID), State: all[i].name}, path, ""); err != nil {
			return "", err
		}
	}
	return path, q.keepExport(path)
}

// maxExports is how many exported checkpoints stay on the disk.
const maxExports = 4

// keepExport notes the use of an exported checkpoint, and removes the least recently used one if there are too many.
func (q *Queue) keepExport(path string) error {
	q.exports = append(slices.DeleteFunc(q.exports, func(p string) bool { return p == path }), path)
	if len(q.exports) <= maxExports {
		return nil
	}
	oldest := q.exports[0]
	q.exports = q.exports[1:]
	q.Models.Forget(oldest)
	return os.RemoveAll(oldest)
}

func (q *Queue) jobOfModel(model string) (_ Job, ok bool) {
	for _, j := range q.Jobs() {
		if j.ModelID() == model {
			return j, true
		}
	}
	return Job{}, false
}
