package leader

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/api"
	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/internal/timeouts"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/train"
)

// This file answers the users' requests about jobs. All requests are idempotent. If this coordinator
// is not elected, the error is wire.ErrNotLeader.

// asLeader calls answer with l.mu held, if this coordinator is elected.
func (l *Leader) asLeader(answer func(now time.Time) error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isElected() {
		return wire.ErrNotLeader
	}
	return answer(time.Now())
}

// checkElected returns an error if this coordinator is not elected: its ledger may be behind.
func (l *Leader) checkElected() error { return l.asLeader(func(time.Time) error { return nil }) }

// proposeTimeout is how long a request waits for raft. It leaves time for the answer to reach the client.
const proposeTimeout = timeouts.Network - timeouts.Keepalive

// Propose adds an entry to the ledger for a user or a machine.
func (l *Leader) Propose(e ledger.Entry) error {
	if l.cfg.Ledger.Term() == 0 {
		return wire.ErrNotLeader
	}

	ctx, cancel := context.WithTimeout(context.Background(), proposeTimeout)
	defer cancel()
	defer l.wake()

	e.Ledger = cmp.Or(l.cfg.LedgerID, rand.Text())
	err := l.cfg.Ledger.Propose(ctx, l.stamped(e))
	if errors.Is(err, ledger.ErrNotLeader) {
		return wire.ErrNotLeader
	}
	return err
}

// listedJob returns a job, or nil. An empty id means the oldest open job, or the last job if all have ended.
func (l *Leader) listedJob(id job.ID) *ledger.Job {
	if id == "" {
		return l.oldestJob()
	}
	return l.jobByID(id)
}

func noJobError(id job.ID) error {
	return fmt.Errorf("%w %s; carillon jobs list shows all jobs", api.ErrNoJob, id)
}

// Submit creates a job. Submitting an open job again fills in fields that were missing, such as the dataset's hash.
// Submitting a job that has ended resumes it.
func (l *Leader) Submit(u User, info wire.JobInfo) error {
	if err := l.checkSubmission(info); err != nil {
		return err
	}

	info.Store = cmp.Or(l.cfg.StoreAddr, info.Store)
	existing := l.jobByID(info.ID)
	hasEnded := existing != nil && existing.End != nil
	s := &ledger.Submit{
		NewSteps: hasEnded && info.Steps > 0 && info.Steps != existing.Info.Steps,
		Spec:     info.Spec,
		Identity: info.Identity,
		DataHash: info.DataHash,
		BaseHash: info.BaseHash,
		Params:   info.Params,
		Steps:    info.Steps,
		Store:    info.Store,
		Model:    info.Model,
		Drills:   info.Drills,
		Upgrades: hasEnded && len(info.Spec) > 0 && isOfOtherVersion(existing),

		DeviceSettings: info.DeviceSettings,
		Scheduling:     info.Scheduling,
	}
	if err := l.open(u, "submit", info.ID, s); err != nil {
		return err
	}

	if s.Upgrades {
		return discardMetricsAfter(l.metricsPath(existing), existing.SavedStep())
	}
	return nil
}

// open adds a submission to the ledger.
func (l *Leader) open(u User, action string, id job.ID, s *ledger.Submit) error {
	existing := l.jobByID(id)
	s.ID = rand.Text()
	if err := l.ProposeFor(u, action, ledger.Entry{Job: id, Submit: s}); err != nil {
		return err
	}

	l.locked(func() {
		if l.term != nil && l.term.jobs[id] != nil {
			// The storeWorker cannot claim HEAD without the job's identity hash, which this submission may have added.
			wake(l.term.jobs[id].storeCh)
		}

		// A node that reports no submission ID matches every submission of its job. Forget such nodes when the job is
		// reopened, so that leftovers of the previous run do not count for the new one.
		if existing != nil && existing.End != nil {
			l.nodes.forgetIf(func(n *nodeState) bool { return n.heartbeat.Job == id && n.heartbeat.Submission == "" })
		}
	})
	return nil
}

func (l *Leader) checkSubmission(info wire.JobInfo) error {
	name, _ := info.ID.Split()
	switch cur := l.oldestJob(); {
	case name == "":
		return fmt.Errorf("job id %q: expected at most 63 lowercase letters, digits and -, not starting with -", info.ID)
	case l.cfg.Permanent && len(info.Drills) > 0:
		return errors.New("a permanent cluster takes no drills; use carillon train")
	case l.cfg.Permanent && info.DataHash != "" && info.Model == "":
		return errors.New("the submission names no base model in the store; use carillon submit, which uploads it")
	case l.cfg.MetricsFile != "" && cur != nil && cur.ID != info.ID:
		return fmt.Errorf("these coordinators run only job %s, with its metrics in %s; start others for job %s",
			cur.ID, l.cfg.OutputDir, info.ID)
	}

	// Machines use these hashes in file paths, so allow nothing but hex digits.
	for _, hash := range []string{info.Identity, info.DataHash, info.BaseHash, info.Model} {
		if strings.Trim(hash, "0123456789abcdef") != "" {
			return fmt.Errorf("submission: hash %q: expected lowercase hexadecimal digits", hash)
		}
	}

	if len(info.Params) > 0 {
		if err := json.Unmarshal(info.Params, new([]checkpoint.Param)); err != nil {
			return fmt.Errorf("submission: params: %w", err)
		}
	}

	if len(info.Spec) == 0 {
		return nil
	}

	spec, err := recipe.DecodeSpec(info.Spec)
	if err != nil {
		return err
	}
	return checkKeptStates(l.jobByID(info.ID), info.Identity, spec)
}

// checkKeptStates refuses a spec for the running job j that needs other checkpoints. The nodes keep the spec with which they began, so
// they would not save these, and a new node would wait for them. j may be nil.
func checkKeptStates(j *ledger.Job, identity string, spec job.Spec) error {
	if j == nil || j.End != nil || j.Info.DataHash == "" || j.Info.Identity != identity {
		return nil
	}

	if old, err := recipe.DecodeSpec(j.Info.Spec); err == nil && !old.KeepsSameStates(spec) {
		return fmt.Errorf("job %s is running with another metric_for_best_model, watch or watch_points, "+
			"which decide which checkpoints it keeps; stop it first, or keep these keys as they were", j.ID)
	}
	return nil
}

// Stop ends a job as soon as its last finished step is saved. A job that has not begun ends at once.
func (l *Leader) Stop(u User, r api.StopRequest) error {
	if err := l.checkElected(); err != nil {
		return err
	}

	j := l.listedJob(r.Job)
	reason := wire.Shorten(cmp.Or(r.Reason, "cancelled by "+cmp.Or(u.Name, "a user")), maxDetailSize)
	switch {
	case reason == ledger.AllLeave: // The ledger reads this reason as "suspend", so the job would not end.
		return fmt.Errorf("the reason %q is reserved", reason)
	case r.Job != "" && j == nil:
		return noJobError(r.Job)
	case j == nil || j.End != nil:
		return nil
	case j.IsCancelled() && !r.Discard:
		return nil
	}

	e := ledger.Entry{Job: j.ID}
	if r.Discard {
		e.End = &ledger.End{Step: j.SavedStep(), Stopped: reason}
	} else {
		e.Stop = &ledger.Stop{Reason: reason}
	}

	err := l.ProposeFor(u, "cancel", e)
	if errors.Is(err, ledger.ErrVoid) { // The job has ended, or was stopped, in the meantime.
		return nil
	}
	return err
}

// Retry returns a job that has failed or was stopped to the queue. It continues from its last checkpoint. If the job is
// already queued or running, Retry does nothing, because the client may be repeating its request.
func (l *Leader) Retry(u User, id job.ID) error {
	if err := l.checkElected(); err != nil {
		return err
	}

	j := l.jobByID(id)
	switch {
	case j == nil:
		return noJobError(id)
	case j.End == nil:
		return nil
	case j.End.Error == "" && j.End.Stopped == "":
		return fmt.Errorf("job %s is %s; only a failed or stopped job can be retried", id, j.End.State())
	}
	return l.open(u, "retry", id, &ledger.Submit{Scheduling: j.Scheduling})
}

// Forget takes a job that has ended off the list. A job that is not listed is not an error, because the
// request may be a repeated one.
func (l *Leader) Forget(u User, id job.ID) error {
	if err := l.checkElected(); err != nil {
		return err
	}

	switch j := l.jobByID(id); {
	case j == nil:
		return nil
	case j.End == nil:
		return fmt.Errorf("job %s has not ended; end it with carillon jobs cancel %s", id, id)
	}

	return l.ProposeFor(u, "remove", ledger.Entry{Job: id, Forget: &ledger.Forget{}})
}

// Jobs lists the jobs in the order of their submission. The ledger bounds their number.
func (l *Leader) Jobs() ([]api.JobSummary, error) {
	out := []api.JobSummary{}
	err := l.asLeader(func(now time.Time) error {
		s := l.cfg.Ledger.State()
		for _, id := range s.Order {
			out = append(out, l.summarize(now, s.Jobs[id]))
		}
		return nil
	})
	return out, err
}

func (l *Leader) summarize(now time.Time, j *ledger.Job) api.JobSummary {
	s := api.JobSummary{
		ID:        j.ID,
		Submitted: j.Submitted,
		Steps:     j.Info.Steps,
		Nodes:     len(j.Roster.Members),
		SavedStep: j.SavedStep(),
		Owner:     j.Owner,
		Priority:  j.Scheduling.Priority,
		RunTime:   j.RunTime(l.clock(now)).Seconds(),
		TimeLimit: j.Scheduling.TimeLimit.Seconds(),
	}

	state, why := l.stateAndReason(j)
	s.State = state
	if j.End == nil && j.Devices == 0 {
		s.Waiting = wire.Shorten(why, maxDetailSize)
		s.Waited = l.clock(now).Sub(j.Resized).Seconds()
	}

	if state == job.Running {
		v := l.view(now, l.term.stateOf(j), j)
		if crashes := v.crashesSinceProgress(); len(crashes) > 0 {
			s.Waiting = wire.Shorten("no progress since a crash: "+crashes[len(crashes)-1].Error, maxDetailSize)
		}
	}

	if state == job.Running || state == job.Stopping {
		for _, n := range l.nodes.forJob(j) {
			if n.heartbeat.StoreError != "" && n.alive(now) {
				s.Waiting = wire.Shorten(n.heartbeat.StoreError, maxDetailSize)
			}
		}
	}

	if state == job.Running && j.Scheduling.Held {
		s.Waiting = "it will be held when its nodes have saved and left"
	}
	if j.End != nil {
		s.Nodes = 0
		s.Stopped = j.End.Stopped
		s.Error = wire.Shorten(j.End.Error, maxDetailSize)
	}
	return s
}

// maxMetricsBytes limits the size of one answer of Metrics.
const maxMetricsBytes = 512 << 10

// Metrics returns one page of this coordinator's metrics file for a job, as JSON Lines. Each coordinator's file covers
// only the steps during which it was the leader. Clients must therefore ask all coordinators, and followers answer too.
func (l *Leader) Metrics(r api.MetricsRequest) ([]byte, error) {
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
	lines := bufio.NewScanner(f)
	for lines.Scan() && len(out) < maxMetricsBytes {
		var m train.Metrics
		if json.Unmarshal(lines.Bytes(), &m) == nil && m.Step > r.After {
			out = append(out, lines.Bytes()...)
			out = append(out, '\n')
		}
	}
	return out, nil
}
