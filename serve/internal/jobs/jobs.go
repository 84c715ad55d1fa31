// Package jobs is a server's uploaded files and its queue of fine-tuning jobs.
//
// # How
//
// A Request becomes an ordinary recipe (recipe.go), and one worker trains the recipes in turn, each in a child process
// with limits (worker.go). With a cluster, the cluster's queue decides instead (cluster.go).
// Each file and each job is a folder, whose record is written before a client is answered.
//
// # Failure
//
// A job that was running when the server ended continues from its newest checkpoint after the next start, to the same
// bits. So does a job whose process has crashed; three starts without a new checkpoint fail it. While the disk is full, jobs wait.
// A folder without a record is left over from an interrupted upload or deletion, and is removed.
//
// # Who decides
//
// The operator chooses the base models and where jobs run. A request names files and models by their ids, never by a path.
package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"carillon"
	"carillon/cluster/client"
	"carillon/internal/durable"
	"carillon/job"
	"carillon/run"
	"carillon/serve/internal/httperr"
	"carillon/serve/internal/quota"
	"carillon/serve/keys"
	"carillon/serve/models"
)

// The numbers of jobs that may wait, run or be paused, and of all jobs.
const maxUnfinished, maxJobs = 100, 1000

// Job is the record of a fine-tuning job.
type Job struct {
	Request
	ID       string          `json:"id"`
	Key      string          `json:"key,omitempty"` // the name of the API key that has created it
	FileName string          `json:"file_name"`     // of the training file, which may be deleted
	Recipe   json.RawMessage `json:"recipe"`
	State    job.State       `json:"state"`
	Created  time.Time       `json:"created"`
	Finished time.Time       `json:"finished,omitzero"`

	Chosen *Hyperparameters `json:"chosen,omitempty"` // without auto; nil: it is not planned yet

	Error         string `json:"error,omitempty"`
	BadInput      bool   `json:"bad_input,omitempty"`      // Error is about its data or settings
	AdapterSHA256 string `json:"adapter_sha256,omitempty"` // "": it has no model, or that was deleted
	Tokens        int64  `json:"tokens,omitempty"`         // with a loss, in all steps

	Result Result `json:"result,omitzero"`

	Starts int    `json:"starts,omitempty"` // since its last checkpoint
	Crash  string `json:"crash,omitempty"`  // how the last one of them has ended

	Stage  stage `json:"stage,omitempty"`
	Fitted bool  `json:"fitted,omitempty"` // a cluster cannot train it

	Live Live `json:"-"`

	attempt   *attempt // nil: nothing works on it
	changedBy string   // the key that has last cancelled, paused, resumed or deleted it
	deleting  bool
	notBefore time.Time // it has filled the disk, and waits
}

// Live is the progress of the job that is running.
type Live struct {
	run.Status
	Activity string // what is done besides steps
	Left     time.Duration
}

// IsFinal reports whether a job's state stays as it is. A server resumes only stopped jobs.
func (j Job) IsFinal() bool {
	return j.State == job.Finished || j.State == job.Failed || j.State == job.Cancelled
}

// Name returns what people call a job: its suffix, or else the name of its file.
func (j Job) Name() string { return cmp.Or(j.Suffix, j.FileName, j.ID) }

// ModelID returns the id of a job's result. As at OpenAI, its third field is the organization.
func (j Job) ModelID() string {
	base := j.Model
	if fields := strings.Split(base, ":"); len(fields) == 5 && fields[0] == "ft" {
		base = fields[1]
	}
	return fmt.Sprintf("ft:%s:carillon:%s:%s", base, j.Suffix, strings.TrimPrefix(j.ID, "ftjob-"))
}

// Config says where jobs are kept and trained.
type Config struct {
	Dir     string // absolute
	Env     carillon.Env
	Models  *models.Catalog
	Cluster *client.Client // nil: they are trained on this machine

	JobMemory, JobDisk, UploadDisk int64 // in bytes
	PreviewTimeout                 time.Duration
}

// Queue is the files and jobs of a server. It is safe for concurrent use.
type Queue struct {
	Config
	uploads, downloads, helpers *quota.Slots
	paths                       []pathRule
	exporting                   sync.Mutex    // held while a checkpoint is exported, or a run is removed
	exports                     []string      // the folders of exported checkpoints, the last used one last; exporting guards it
	wake                        chan struct{} // a job may be ready

	mu     sync.Mutex // guards the fields below, and the files of events
	files  []File
	jobs   []*Job
	lastID int64 // see newID
}

// recordFile is the record in the folder of a file or a job.
const recordFile = "record.json"

// Open reads the files and jobs of earlier starts, and offers the models of those that have finished.
func Open(c Config) (q *Queue, err error) {
	q = &Queue{Config: c, paths: c.pathRules(), wake: make(chan struct{}, 1)}
	q.uploads = quota.NewSlots("uploads", maxUploads)
	q.downloads = quota.NewSlots("downloads", maxDownloads)
	q.helpers = quota.NewSlots("previews and merges", maxHelpers)
	if err := os.RemoveAll(q.scratchDir()); err != nil {
		return nil, err
	}
	if q.files, err = readRecords[File](q.fileDir("")); err != nil {
		return nil, err
	}
	if q.jobs, err = readRecords[*Job](q.jobDir("")); err != nil {
		return nil, err
	}
	for _, j := range q.jobs {
		if !slices.Contains(job.States, j.State) {
			return nil, fmt.Errorf("%s has the state %q, which this version does not know: remove that folder", q.jobDir(j.ID), j.State)
		}
		if !j.State.HasEnded() {
			j.State = job.Queued
		}
		q.offer(*j)
	}
	if c.Cluster != nil && c.Cluster.For("key").User() != "key" {
		c.Env.Emit(run.Warning{Text: "the cluster takes all keys for one owner; issue a certificate with the role server"})
	}
	c.Models.Missing = q.checkpointModel
	return q, nil
}

// readRecords returns the records of the folders in dir, the oldest first.
func readRecords[T any](dir string) (all []T, err error) {
	folders, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	for _, f := range folders {
		if !isID(f.Name()) { // it is not ours
			continue
		}
		var record T
		path := filepath.Join(dir, f.Name(), recordFile)
		text, err := os.ReadFile(path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			if err := os.RemoveAll(filepath.Dir(path)); err != nil {
				return nil, err
			}
		case err != nil || json.Unmarshal(text, &record) != nil:
			return nil, errors.Join(fmt.Errorf("%s cannot be read: repair or remove its folder", path), err)
		default:
			all = append(all, record)
		}
	}
	return all, nil
}

// idLength is the number of digits in an id, until the year 2120.
const idLength = 12

// newID returns an id that sorts after all earlier ones: it is the time in nanoseconds. q.mu is held.
func (q *Queue) newID(kind string) string {
	q.lastID = max(q.lastID+1, time.Now().UnixNano())
	return kind + "-" + strconv.FormatInt(q.lastID, 36)
}

func isID(name string) bool {
	kind, number, _ := strings.Cut(name, "-")
	return (kind == "file" || kind == "ftjob") && len(number) == idLength
}

func (q *Queue) jobDir(id string) string { return filepath.Join(q.Dir, "jobs", id) }

// RunDir returns the directory of a job's run.
func (q *Queue) RunDir(id string) string { return filepath.Join(q.jobDir(id), "run") }

func (q *Queue) offer(j Job) {
	if j.AdapterSHA256 != "" {
		title := j.Name() + j.Created.Format(", Jan 2 15:04")
		q.Models.Add(models.Entry{ID: j.ModelID(), Title: title, Path: q.RunDir(j.ID), Created: j.Finished})
	}
}

// Jobs returns all jobs, the oldest first.
func (q *Queue) Jobs() (all []Job) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, j := range q.jobs {
		all = append(all, *j)
	}
	return all
}

// Count returns the number of jobs in a state.
func (q *Queue) Count(state job.State) int {
	return len(slices.DeleteFunc(q.Jobs(), func(j Job) bool { return j.State != state }))
}

// Job returns the job with an id.
func (q *Queue) Job(id string) (Job, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	j, err := q.find(id)
	return *j, err
}

// find returns a job; with an error, an empty one. q.mu is held.
func (q *Queue) find(id string) (*Job, error) {
	if i := slices.IndexFunc(q.jobs, func(j *Job) bool { return j.ID == id }); i >= 0 {
		return q.jobs[i], nil
	}
	return &Job{}, httperr.NotFound("job", id)
}

// Create checks a request, and adds its job to the queue. The data is checked when the job begins.
func (q *Queue) Create(ctx context.Context, r Request) (_ Job, err error) {
	q.mu.Lock()
	j := &Job{Request: r, ID: q.newID("ftjob"), Key: keys.In(ctx).Name, State: job.Queued, Created: time.Now()}
	q.mu.Unlock()
	if j.Recipe, err = q.recipeText(r, j.ID); err != nil {
		return Job{}, err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if err := q.checkRoomFor(r); err != nil {
		return Job{}, err
	}
	f, _ := findFile(q.files, r.TrainingFile) // it was just found
	j.FileName = f.Name
	if err := durable.MkdirAll(q.jobDir(j.ID), 0o700); err != nil {
		return Job{}, err
	}
	if err := q.save(j, *j, "the job is queued"+byKey(j.Key)); err != nil {
		return Job{}, errors.Join(err, os.RemoveAll(q.jobDir(j.ID)))
	}
	q.jobs = append(q.jobs, j)
	slices.SortFunc(q.jobs, func(a, b *Job) int { return cmp.Compare(a.ID, b.ID) })
	return *j, nil
}

// checkRoomFor returns an error if there are too many jobs, or what a request names has just been deleted. q.mu is held.
func (q *Queue) checkRoomFor(r Request) error {
	if n := len(slices.DeleteFunc(slices.Clone(q.jobs), (*Job).IsFinal)); n >= maxUnfinished {
		return httperr.Busy("%d jobs have not ended", n)
	}
	if len(q.jobs) >= maxJobs {
		return httperr.New(http.StatusRequestEntityTooLarge, "storage_limit", "this server keeps at most %d jobs: delete some", maxJobs)
	}
	_, err1 := q.Models.Find(r.Model)
	_, err2 := findFile(q.files, r.TrainingFile)
	_, err3 := findFile(q.files, cmp.Or(r.ValidationFile, r.TrainingFile))
	return cmp.Or(err1, err2, err3)
}

// save stores next, makes it the record j, and adds a message to its events and the log, unless that is "". q.mu is held.
func (q *Queue) save(j *Job, next Job, message string) error {
	if err := durable.WriteJSON(filepath.Join(q.jobDir(j.ID), recordFile), next, 0o600); err != nil {
		return err
	}
	*j = next
	if message != "" {
		q.addEvent(j.ID, Event{Level: levelOf(next.State), Message: message})
		q.Env.Note(fmt.Sprintf("job %s: %s", j.ID, strings.ReplaceAll(message, "\n", "; ")))
	}
	q.wakeWorker()
	return nil
}

func (q *Queue) wakeWorker() {
	select {
	case q.wake <- struct{}{}:
	default: // it will look anyway
	}
}
