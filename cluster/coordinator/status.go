package coordinator

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/job"
	"carillon/train"
	"carillon/train/roster"
)

// The requests that the leader answers. Each can be repeated.
const (
	VerbSubmit = "submit" // wire.JobInfo -> wire.JobInfo, as the ledger has it
	VerbStatus = "status" // a job's id as JSON, or nothing for the current job -> Status
	VerbStop   = "stop"   // StopRequest -> nothing
)

// proposeTimeout is how long a request waits for raft.
const proposeTimeout = 4 * time.Second

// The phases of a job.
const (
	PhaseIdle     = "idle"    // no job was submitted
	PhaseWaiting  = "waiting" // for nodes
	PhaseTraining = "training"
	PhaseStopping = "stopping" // the last step and checkpoint are under way
	PhaseEnded    = "ended"    // it is saved
	PhaseFailed   = "failed"   // End.Error says why
)

// Status describes a job to its users.
type Status struct {
	Version      int                   `json:"version"`
	Job          job.ID                `json:"job"`
	Phase        string                `json:"phase"`
	Step         uint64                `json:"step"`                // the highest that a node has finished
	Steps        uint64                `json:"steps"`               // the job's number of steps
	Record       *train.Record         `json:"record,omitempty"`    // the newest
	Evaluated    *train.Record         `json:"evaluated,omitempty"` // the newest with an evaluation
	RecordedStep uint64                `json:"recorded"`            // metrics.jsonl ends with this step
	Roster       roster.Roster         `json:"roster"`
	Waiting      string                `json:"waiting,omitempty"` // why there is no new roster
	Advice       string                `json:"advice,omitempty"`
	Rosters      []ledger.RosterChange `json:"rosters"` // the last rosters, oldest first
	Nodes        []NodeStatus          `json:"members"` // members of the roster first, by rank
	Leader       Leader                `json:"leader"`
	SavedStep    uint64                `json:"saved_step"` // of the checkpoint that HEAD names
	Generation   uint64                `json:"generation"`
	Fired        []job.Drill           `json:"fired"` // drills that killed a coordinator
	Errors       []string              `json:"errors"`
	End          *ledger.End           `json:"end,omitempty"`
}

// NodeStatus is a node in a Status.
type NodeStatus struct {
	ID     job.NodeID       `json:"id"`
	Name   string           `json:"name"`
	Host   string           `json:"host"`
	PID    int              `json:"pid"`
	State  string           `json:"state"` // one word
	Rank   int              `json:"rank"`  // -1: not in the roster
	Lanes  []int            `json:"lanes"`
	Roster job.RosterNumber `json:"roster"` // the one the node is on
	Step   uint64           `json:"step"`
	Silent float64          `json:"silent_seconds"`
	Error  string           `json:"error,omitempty"`

	KeptOut string `json:"kept_out,omitempty"` // which members do not answer it, or it them
}

// Leader describes the coordinator that answered.
type Leader struct {
	ID    string  `json:"id"`
	PID   int     `json:"pid"`
	NATS  string  `json:"nats"`
	Term  uint64  `json:"term"`
	Since float64 `json:"since_seconds"`
}

// status answers VerbStatus.
func (c *Coordinator) status(payload []byte) ([]byte, error) {
	var id job.ID
	if err := json.Unmarshal(payload, &id); err != nil && len(payload) > 0 {
		return nil, fmt.Errorf("status: %w", err)
	}
	j := c.listedJob(id)
	if id != "" && j == nil {
		return nil, noJobError(id)
	}
	return c.leaderOnly(func() any { return c.newStatus(time.Now(), j) })
}

// skipsCheckpoints reports whether a node has skipped a checkpoint since the last saved
// one, because earlier ones were still being stored. c.mu is held.
func (c *Coordinator) skipsCheckpoints(l *leaderState, j *ledger.Job) bool {
	for id, n := range c.nodes {
		if n.heartbeat.Job == j.ID && j.HasTrained(id) && n.heartbeat.SkippedCheckpoint > l.memory.savedStep {
			return true
		}
	}
	return false
}

// newStatus returns a job's status; j may be nil. c.mu is held.
func (c *Coordinator) newStatus(now time.Time, j *ledger.Job) Status {
	l := c.leader
	s := Status{
		Version: wire.Version, Phase: PhaseIdle,
		Leader: Leader{ID: c.cfg.ID, PID: os.Getpid(), NATS: c.hub.Addr(), Term: l.term, Since: now.Sub(l.since).Seconds()},
	}
	if j == nil || j.ID == l.job {
		s.Record, s.RecordedStep, s.Waiting, s.SavedStep = l.records.last, l.records.written, l.waiting, l.memory.savedStep
		s.Evaluated = l.records.evaluated
	}
	if j != nil {
		s.Nodes = c.nodeStatuses(now, j)
		c.addLedgerStatus(j, &s)
	}
	for _, m := range s.Nodes {
		if m.Step <= s.SavedStep || j.HasTrained(m.ID) && c.isCurrent(j, m) {
			s.Step = max(s.Step, m.Step)
		}
		if m.Error != "" {
			s.Errors = append(s.Errors, fmt.Sprintf("%s: %s", m.ID, m.Error))
		}
	}
	if j != nil && j.ID == l.job && c.skipsCheckpoints(l, j) {
		s.Errors = append(s.Errors, "checkpoints are skipped because the store is too slow; raise save_steps")
	}
	for _, e := range l.errors {
		s.Errors = append(s.Errors, e.text)
	}
	if text := c.expiryWarning(now); text != "" {
		s.Errors = append(s.Errors, text)
	}
	if j != nil && j.WentBack != "" {
		s.Errors = append(s.Errors, j.WentBack)
	}
	s.Errors = append(s.Errors, c.coordinatorFaults(now)...)
	slices.Sort(s.Errors)
	if j == nil {
		return s
	}
	s.Job, s.Phase, s.Steps, s.Generation = j.ID, phase(j), j.Info.Steps, j.Generation
	s.Roster, s.Rosters, s.Fired, s.End = j.Roster, j.History, j.Fired, j.End
	s.Advice = roster.Advice(c.specs.get(j).Lanes, len(j.Roster.Members))
	return s
}

// isCurrent reports whether a node's step counts: not that of one that is gone, or has made steps
// that the job lost when it went back to a checkpoint. c.mu is held.
func (c *Coordinator) isCurrent(j *ledger.Job, m NodeStatus) bool {
	gone := m.Rank < 0 && (m.State == StateLost || m.State == StateLeft)
	return !gone && c.nodes[m.ID].heartbeat.Generation == j.Generation
}

// addLedgerStatus fills in what only the ledger knows, if j has ended or is queued.
func (c *Coordinator) addLedgerStatus(j *ledger.Job, s *Status) {
	if j.ID == c.leader.job {
		return
	}
	if j.LastCheckpoint != nil {
		s.Step, s.SavedStep = j.LastCheckpoint.Step, j.LastCheckpoint.Step
	}
	if cur := c.currentJob(); j.End == nil && cur != nil && cur.ID != j.ID {
		s.Waiting = fmt.Sprintf("job %s runs first", cur.ID)
	}
}

func noJobError(id job.ID) error {
	return fmt.Errorf("there is no job %s; carillon jobs lists all jobs", id)
}

func phase(j *ledger.Job) string {
	switch {
	case j.End != nil && j.End.Error != "":
		return PhaseFailed
	case j.End != nil:
		return PhaseEnded
	case j.Stop != nil:
		return PhaseStopping
	case len(j.Roster.Members) > 0:
		return PhaseTraining
	}
	return PhaseWaiting
}

// nodeStatuses describes the job's nodes: the roster's by rank, then the others. c.mu is
// held.
func (c *Coordinator) nodeStatuses(now time.Time, j *ledger.Job) []NodeStatus {
	var out []NodeStatus
	v := c.view(now, j)
	for _, s := range v.nodes {
		id := s.heartbeat.ID
		m := NodeStatus{
			ID: id, Name: s.heartbeat.Name, Host: s.heartbeat.Host, PID: s.heartbeat.PID, State: s.heartbeat.State, Rank: -1,
			Roster: s.heartbeat.Roster, Step: s.heartbeat.Step, Silent: now.Sub(s.lastSeen).Seconds(), Error: s.heartbeat.Error,
		}
		if m.Rank = j.Roster.Rank(id); m.Rank >= 0 {
			m.Lanes = j.Roster.Members[m.Rank].Lanes
		}
		m.KeptOut = roster.KeptOut(now, j.Roster, v.rosterHeartbeats([]*nodeState{s})[0])
		switch {
		case s.heartbeat.Leaving && m.Rank < 0:
			m.State = StateLeft
		case !v.alive(s):
			m.State = StateLost
		}
		out = append(out, m)
	}
	slices.SortStableFunc(out, func(a, b NodeStatus) int { return cmp.Compare(uint(a.Rank), uint(b.Rank)) })
	return out
}

// jobIDPattern restricts job ids, which are part of NATS subjects, store keys and paths.
var jobIDPattern = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{0,62}$`)

// submit answers VerbSubmit: it creates a job, or adds to what is known of it.
func (c *Coordinator) submit(payload []byte) ([]byte, error) {
	var info wire.JobInfo
	if err := json.Unmarshal(payload, &info); err != nil {
		return nil, fmt.Errorf("submission: %w", err)
	}
	if !jobIDPattern.MatchString(string(info.ID)) {
		return nil, fmt.Errorf("job id %q: want at most 63 lowercase letters, digits and -, not starting with -", info.ID)
	}
	if c.inCluster() {
		info.Store = c.cfg.StoreAddr
		if info.DataHash != "" && info.Model == "" {
			return nil, errors.New("the submission names no base model in the store; use carillon submit, which uploads it")
		}
	}
	if len(info.Spec) > 0 {
		if _, err := job.DecodeSpec(info.Spec); err != nil {
			return nil, err
		}
	}
	if len(info.Params) > 0 {
		var params []checkpoint.Param
		if err := json.Unmarshal(info.Params, &params); err != nil {
			return nil, fmt.Errorf("submission: params: %w", err)
		}
	}
	before := c.jobByID(info.ID)
	if cur := c.currentJob(); cur != nil && cur.ID != info.ID && !c.inCluster() {
		return nil, fmt.Errorf("these coordinators run only job %s, with its metrics in %s; start others for job %s", cur.ID, c.cfg.OutputDir, info.ID)
	}
	s := &ledger.Submit{
		NewSteps: before != nil && before.End != nil && !before.Forgotten && info.Steps > 0 && info.Steps != before.Info.Steps,
		Spec:     info.Spec, Identity: info.Identity, DataHash: info.DataHash, BaseHash: info.BaseHash, Params: info.Params,
		Steps: info.Steps, Store: info.Store, Model: info.Model, Drills: info.Drills, Ledger: rand.Text(),
	}
	if err := c.proposeRequest(ledger.Entry{Job: info.ID, Submit: s}); err != nil {
		return nil, err
	}
	c.resetJob(info.ID, before)
	return json.Marshal(newJobInfo(c.jobByID(info.ID)))
}

// resetJob forgets the nodes from before the submission, if the job is new or had ended. Without a cluster, nodes may have sent heartbeats before there was a job.
func (c *Coordinator) resetJob(id job.ID, before *ledger.Job) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leader == nil {
		return
	}
	if before == nil || before.End != nil {
		maps.DeleteFunc(c.nodes, func(_ job.NodeID, s *nodeState) bool { return s.heartbeat.Job == id || !c.inCluster() })
	}
	c.leader.wakeStore()
}

// StopRequest asks to end a job.
type StopRequest struct {
	Job    job.ID `json:"job"` // "": the current job
	Reason string `json:"reason"`
}

// stop answers VerbStop: the current job ends after the step under way, with a
// checkpoint. A queued job ends at once.
func (c *Coordinator) stop(payload []byte) ([]byte, error) {
	var r StopRequest
	if err := json.Unmarshal(payload, &r); err != nil {
		return nil, fmt.Errorf("stop: %w", err)
	}
	j := c.listedJob(r.Job)
	if r.Job != "" && j == nil {
		return nil, noJobError(r.Job)
	}
	if j == nil || j.End != nil {
		return nil, nil
	}
	return nil, c.proposeRequest(ledger.Entry{Job: j.ID, Stop: &ledger.Stop{Reason: r.Reason}})
}
