package leader

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/job"
)

// This file answers what users ask about jobs. Each request can be repeated. If this coordinator
// is not elected, the error is a *wire.NotLeaderError.

// asLeader calls answer with l.mu held, if this coordinator is elected.
func (l *Leader) asLeader(answer func(now time.Time) error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isElected() {
		return &wire.NotLeaderError{Addr: l.cfg.LeaderAddr()}
	}
	return answer(time.Now())
}

// proposeTimeout is how long a request waits for raft.
const proposeTimeout = 4 * time.Second

// Propose adds an entry to the ledger for a user or a machine.
func (l *Leader) Propose(e ledger.Entry) error {
	if l.cfg.Ledger.Term() == 0 {
		return &wire.NotLeaderError{Addr: l.cfg.LeaderAddr()}
	}
	ctx, cancel := context.WithTimeout(context.Background(), proposeTimeout)
	defer cancel()
	defer l.wake()
	e.Time = time.Now().UTC()
	err := l.cfg.Ledger.Propose(ctx, e)
	if errors.Is(err, ledger.ErrNotLeader) {
		return &wire.NotLeaderError{} // the new leader is not known yet
	}
	return err
}

// listedJob returns a job that users see, or nil; "" means the current one, or else the last.
func (l *Leader) listedJob(id job.ID) *ledger.Job {
	s := l.cfg.Ledger.State()
	if j := s.Current(); id == "" && j != nil && !j.Forgotten {
		return j
	}
	for _, other := range slices.Backward(s.Order) {
		if j := s.Jobs[other]; (id == "" || j.ID == id) && !j.Forgotten {
			return j
		}
	}
	return nil
}

func noJobError(id job.ID) error {
	return fmt.Errorf("there is no job %s; carillon jobs lists all jobs", id)
}

// Submit creates a job, or adds to what is known of it. It returns the job as the ledger has it.
func (l *Leader) Submit(info wire.JobInfo) (*wire.JobInfo, error) {
	if err := l.checkSubmission(info); err != nil {
		return nil, err
	}
	if l.cfg.Cluster {
		info.Store = l.cfg.StoreAddr
	}
	before := l.jobByID(info.ID)
	s := &ledger.Submit{
		NewSteps: before != nil && before.End != nil && !before.Forgotten && info.Steps > 0 && info.Steps != before.Info.Steps,
		Spec:     info.Spec, Identity: info.Identity, DataHash: info.DataHash, BaseHash: info.BaseHash, Params: info.Params,
		Steps: info.Steps, Store: info.Store, Model: info.Model, Drills: info.Drills, Ledger: rand.Text(),
	}
	if err := l.Propose(ledger.Entry{Job: info.ID, Submit: s}); err != nil {
		return nil, err
	}
	if before == nil || before.End != nil { // its nodes are from an earlier time
		l.locked(func() { l.nodes.forgetIf(func(n *nodeState) bool { return n.heartbeat.Job == info.ID }) })
	}
	return newJobInfo(l.jobByID(info.ID)), nil
}

// jobIDPattern restricts job ids, which are part of NATS subjects, store keys and paths.
var jobIDPattern = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{0,62}$`)

func (l *Leader) checkSubmission(info wire.JobInfo) error {
	switch cur := l.currentJob(); {
	case !jobIDPattern.MatchString(string(info.ID)):
		return fmt.Errorf("job id %q: want at most 63 lowercase letters, digits and -, not starting with -", info.ID)
	case l.cfg.Cluster && info.DataHash != "" && info.Model == "":
		return errors.New("the submission names no base model in the store; use carillon submit, which uploads it")
	case !l.cfg.Cluster && cur != nil && cur.ID != info.ID:
		return fmt.Errorf("these coordinators run only job %s, with its metrics in %s; start others for job %s", cur.ID, l.cfg.OutputDir, info.ID)
	}
	if len(info.Params) > 0 {
		if err := json.Unmarshal(info.Params, new([]checkpoint.Param)); err != nil {
			return fmt.Errorf("submission: params: %w", err)
		}
	}
	if len(info.Spec) > 0 {
		_, err := job.DecodeSpec(info.Spec)
		return err
	}
	return nil
}

// StopRequest asks to end a job.
type StopRequest struct {
	Job    job.ID `json:"job"` // "": the current job
	Reason string `json:"reason"`
}

// Stop ends the current job after the step under way, with a checkpoint. A queued job ends at once.
func (l *Leader) Stop(r StopRequest) error {
	j := l.listedJob(r.Job)
	if r.Job != "" && j == nil {
		return noJobError(r.Job)
	}
	if j == nil || j.End != nil {
		return nil
	}
	return l.Propose(ledger.Entry{Job: j.ID, Stop: &ledger.Stop{Reason: r.Reason}})
}

// Forget takes a job that has ended off the list.
func (l *Leader) Forget(id job.ID) error {
	switch j := l.jobByID(id); {
	case j == nil:
		return noJobError(id)
	case j.Forgotten: // the request was repeated
		return nil
	case j.End == nil:
		return fmt.Errorf("job %s has not ended; end it with carillon cancel %s", id, id)
	}
	return l.Propose(ledger.Entry{Job: id, Forget: &ledger.Forget{}})
}

// JobSummary is a job in the list of jobs.
type JobSummary struct {
	ID        job.ID    `json:"id"`
	Phase     string    `json:"phase"`
	Submitted time.Time `json:"submitted"`
	SavedStep uint64    `json:"saved_step"`
	Steps     uint64    `json:"steps"`
	Nodes     int       `json:"nodes"`
	Error     string    `json:"error,omitempty"`
}

// Jobs lists the jobs in the order in which they run.
func (l *Leader) Jobs() ([]JobSummary, error) {
	out := []JobSummary{}
	err := l.asLeader(func(time.Time) error {
		s := l.cfg.Ledger.State()
		current := s.Current()
		for _, id := range s.Order {
			if j := s.Jobs[id]; !j.Forgotten {
				out = append(out, summarize(j, j == current))
			}
		}
		return nil
	})
	return out, err
}

func summarize(j *ledger.Job, isCurrent bool) JobSummary {
	s := JobSummary{ID: j.ID, Phase: phase(j), Submitted: j.Submitted, Steps: j.Info.Steps, Nodes: len(j.Roster.Members)}
	if j.LastCheckpoint != nil {
		s.SavedStep = j.LastCheckpoint.Step
	}
	if j.End != nil {
		s.Nodes, s.Error = 0, j.End.Error
	} else if !isCurrent {
		s.Phase = PhaseQueued
	}
	return s
}

// MetricsRequest asks for the lines of a job's metrics after a step.
type MetricsRequest struct {
	Job   job.ID `json:"job"`
	After uint64 `json:"after"`
}

// maxMetricsBytes limits one answer.
const maxMetricsBytes = 512 << 10

// Metrics returns the lines that this coordinator has written while it was elected. It need not
// be elected now.
func (l *Leader) Metrics(r MetricsRequest) ([]byte, error) {
	j := l.listedJob(r.Job)
	if j == nil {
		return nil, noJobError(r.Job)
	}
	f, err := os.Open(l.metricsPath(j))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var out []byte
	for lines := bufio.NewScanner(f); lines.Scan() && len(out) < maxMetricsBytes; {
		var m Metrics
		if json.Unmarshal(lines.Bytes(), &m) == nil && m.Step > r.After {
			out = append(append(out, lines.Bytes()...), '\n')
		}
	}
	return out, nil
}
