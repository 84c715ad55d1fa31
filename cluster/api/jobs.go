package api

import (
	"time"

	"carillon/cluster/ledger"
	"carillon/internal/errcode"
	"carillon/job"
)

// ErrNoJob is wrapped by the error of a request about a job that the cluster does not know.
var ErrNoJob = errcode.New(errcode.NoJob, "there is no job")

// JobSummary is a job in the list of jobs.
type JobSummary struct {
	ID        job.ID    `json:"id"`
	State     job.State `json:"state"`
	Submitted time.Time `json:"submitted"`
	SavedStep uint64    `json:"saved_step"`
	Steps     uint64    `json:"steps"`
	Nodes     int       `json:"nodes"`
	Stopped   string    `json:"stopped,omitempty"` // why the job has ended before it was complete
	Error     string    `json:"error,omitempty"`   // the error, shortened; Status has the full text

	Owner     string  `json:"owner,omitempty"`
	Priority  int     `json:"priority"`
	Waiting   string  `json:"waiting,omitempty"` // why the job is not running or cannot save, or that it will be held
	Waited    float64 `json:"waited_seconds"`    // time since the job last ran or was submitted; 0 if it runs or has ended
	RunTime   float64 `json:"run_seconds"`
	TimeLimit float64 `json:"time_limit_seconds,omitempty"`
}

// StopRequest asks to end a job.
type StopRequest struct {
	Job     job.ID `json:"job"` // "": the oldest job that has not ended
	Reason  string `json:"reason"`
	Discard bool   `json:"discard,omitempty"` // ends the job at once, and drops the steps since its last checkpoint
}

// MetricsRequest asks for a job's metrics of the steps greater than After. The reply has one JSON line for each step.
type MetricsRequest struct {
	Job   job.ID `json:"job"`
	After uint64 `json:"after"`
}

// UpdateRequest changes the scheduling of a job.
type UpdateRequest struct {
	Job job.ID `json:"job"`
	ledger.Update
}
