package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"carillon/internal/durable"
	"carillon/job"
	"carillon/run"
	"carillon/serve/internal/httperr"
	"carillon/serve/internal/models"
	"carillon/serve/keys"
)

const (
	maxUnfinished = 100  // jobs that are waiting, running or paused
	maxJobs       = 1000 // jobs in any state
)

// Job is the record of a fine-tuning job.
type Job struct {
	Request
	ID       string          `json:"id"`
	Key      string          `json:"key,omitempty"` // the name of the API key that has created it
	FileName string          `json:"file_name"`     // the name of the training file, kept after the file is deleted
	Recipe   json.RawMessage `json:"recipe"`
	State    job.State       `json:"state"`
	Created  time.Time       `json:"created"`
	Finished time.Time       `json:"finished,omitzero"`

	// Chosen has the hyperparameters with "auto" resolved. It is nil until the job has been planned.
	Chosen *Hyperparameters `json:"chosen,omitempty"`

	Error         string `json:"error,omitempty"`
	BadInput      bool   `json:"bad_input,omitempty"`      // whether Error is about the job's data or settings
	AdapterSHA256 string `json:"adapter_sha256,omitempty"` // empty if the job has no model, or the model was deleted
	Tokens        int64  `json:"tokens,omitempty"`         // the number of target tokens in all steps

	Result Result `json:"result,omitzero"`

	Starts int    `json:"starts,omitempty"` // the number of starts since the last checkpoint
	Crash  string `json:"crash,omitempty"`  // the error of the last start that crashed

	Stage  stage `json:"stage,omitempty"`
	Fitted bool  `json:"fitted,omitempty"` // whether the job fits a linear model, which always runs on this machine

	Live Live `json:"-"`

	attempt   *attempt // nil unless the worker is handling the job
	changedBy string   // the API key that last cancelled, paused, resumed or deleted the job
	deleting  bool
	notBefore time.Time // the earliest next start of a job that has filled the disk
}

// Live is the progress of the job that is running.
type Live struct {
	run.Status
	Activity string        // the current work other than training steps
	Left     time.Duration // the estimated time until the last step
}

// IsFinal reports whether a job's state can no longer change. A stopped job is not final, because it can be resumed.
func (j Job) IsFinal() bool {
	return j.State == job.Finished || j.State == job.Failed || j.State == job.Cancelled
}

// Name returns a job's display name: its suffix, or else the name of its training file.
func (j Job) Name() string { return cmp.Or(j.Suffix, j.FileName, j.ID) }

// ModelID returns the id of a job's model in OpenAI's format, "ft:BASE:ORGANIZATION:SUFFIX:ID". The organization is
// always "carillon". If the job starts from a fine-tuned model, BASE is that model's own BASE.
func (j Job) ModelID() string {
	base := j.Model
	if fields := strings.Split(base, ":"); len(fields) == 5 && fields[0] == "ft" {
		base = fields[1]
	}
	return fmt.Sprintf("ft:%s:carillon:%s:%s", base, j.Suffix, strings.TrimPrefix(j.ID, "ftjob-"))
}

// Queue keeps the records and the events of a server's jobs. It is safe for concurrent use.
type Queue struct {
	config   Config
	redactor Redactor
	files    *FileStore
	scratch  *scratchSpace
	ids      idSource
	wake     chan struct{} // tells the worker that a job may be ready

	// mu guards the jobs, and all writes to their records and event logs. It is taken after
	// scratchSpace.exporting, and before FileStore.mu.
	mu   sync.Mutex
	jobs []*Job
}

// load reads the records of earlier jobs. It queues the unfinished jobs again, and adds the finished jobs' models to
// the catalog.
func (q *Queue) load() (err error) {
	if q.jobs, err = readRecords[*Job](q.config.jobDir("")); err != nil {
		return err
	}

	for _, j := range q.jobs {
		if !slices.Contains(job.States, j.State) {
			return fmt.Errorf("%s has the state %q, which this version does not know: remove that directory",
				q.config.jobDir(j.ID), j.State)
		}
		if !j.State.HasEnded() {
			j.State = job.Queued
		}
		q.offer(*j)
	}
	return nil
}

// offer adds a job's model to the catalog, if the job has one.
func (q *Queue) offer(j Job) {
	if j.AdapterSHA256 != "" {
		title := j.Name() + j.Created.Format(", Jan 2 15:04")
		q.config.Models.Add(models.Entry{ID: j.ModelID(), Title: title, Path: q.config.RunDir(j.ID), Created: j.Finished})
	}
}

// List returns all jobs, the oldest first.
func (q *Queue) List() (all []Job) {
	q.mu.Lock()
	defer q.mu.Unlock()

	for _, j := range q.jobs {
		all = append(all, *j)
	}
	return all
}

// Count returns the number of jobs in a state.
func (q *Queue) Count(state job.State) int {
	n := 0
	for _, j := range q.List() {
		if j.State == state {
			n++
		}
	}
	return n
}

// Get returns the job with an id.
func (q *Queue) Get(id string) (Job, error) {
	q.mu.Lock()
	defer q.mu.Unlock()

	j, err := q.find(id)
	return *j, err
}

// jobOfModel returns the job whose ModelID equals model.
func (q *Queue) jobOfModel(model string) (_ Job, ok bool) {
	for _, j := range q.List() {
		if j.ModelID() == model {
			return j, true
		}
	}
	return Job{}, false
}

// find returns the job with an id. If there is none, it returns an empty job and an error. The caller holds q.mu.
func (q *Queue) find(id string) (*Job, error) {
	if i := slices.IndexFunc(q.jobs, func(j *Job) bool { return j.ID == id }); i >= 0 {
		return q.jobs[i], nil
	}
	return &Job{}, httperr.NotFound("job", id)
}

// Create checks a request, and adds its job to the queue. The data is checked when the job begins.
func (q *Queue) Create(ctx context.Context, r Request) (_ Job, err error) {
	j := &Job{Request: r, ID: q.ids.next("ftjob"), Key: keys.In(ctx).Name, State: job.Queued, Created: time.Now()}
	if j.Recipe, err = q.recipeText(r, j.ID); err != nil {
		return Job{}, err
	}

	q.mu.Lock()
	defer q.mu.Unlock()

	if err := q.checkRoomFor(r); err != nil {
		return Job{}, err
	}
	f, _ := q.files.Get(r.TrainingFile) // checkRoomFor has just found the file.
	j.FileName = f.Name

	if err := durable.MkdirAll(q.config.jobDir(j.ID), 0o700); err != nil {
		return Job{}, err
	}
	if err := q.save(j, *j, "the job is queued"+byKey(j.Key)); err != nil {
		return Job{}, errors.Join(err, os.RemoveAll(q.config.jobDir(j.ID)))
	}

	q.jobs = append(q.jobs, j)
	slices.SortFunc(q.jobs, func(a, b *Job) int { return cmp.Compare(a.ID, b.ID) })
	return *j, nil
}

// checkRoomFor returns an error if there are too many jobs, or if the request's model or files have just been
// deleted. The caller holds q.mu.
func (q *Queue) checkRoomFor(r Request) error {
	unfinished := slices.DeleteFunc(slices.Clone(q.jobs), (*Job).IsFinal)
	if len(unfinished) >= maxUnfinished {
		return httperr.Busy("%d jobs have not ended", len(unfinished))
	}
	if len(q.jobs) >= maxJobs {
		return httperr.New(http.StatusRequestEntityTooLarge, "storage_limit", "this server keeps at most %d jobs: delete some", maxJobs)
	}

	if _, err := q.config.Models.Find(r.Model); err != nil {
		return err
	}
	if _, err := q.files.Get(r.TrainingFile); err != nil {
		return err
	}
	if r.ValidationFile == "" {
		return nil
	}
	_, err := q.files.Get(r.ValidationFile)
	return err
}

// save writes the updated record to disk, copies it into *j if that succeeds, and wakes the worker. A message that is not
// empty goes to the job's events and to the server's log. The caller holds q.mu.
func (q *Queue) save(j *Job, updated Job, message string) error {
	if err := durable.WriteJSON(filepath.Join(q.config.jobDir(j.ID), recordFile), updated, 0o600); err != nil {
		return err
	}
	*j = updated

	if message != "" {
		q.addEvent(j.ID, Event{Level: levelOf(updated.State), Message: message})
		q.config.Env.Note(fmt.Sprintf("job %s: %s", j.ID, strings.ReplaceAll(message, "\n", "; ")))
	}

	q.wakeWorker()
	return nil
}

func (q *Queue) wakeWorker() {
	select {
	case q.wake <- struct{}{}:
	default: // A signal is already pending.
	}
}
