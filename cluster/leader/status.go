package leader

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"time"

	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/job"
	"carillon/train"
	"carillon/train/roster"
)

// The phases of a job.
const (
	PhaseIdle     = "idle"    // no job was submitted
	PhaseQueued   = "queued"  // earlier jobs run first; only in a JobSummary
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
	Leader       Info                  `json:"leader"`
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

// Info describes the coordinator that answered.
type Info struct {
	ID    string  `json:"id"`
	PID   int     `json:"pid"`
	NATS  string  `json:"nats"`
	Term  uint64  `json:"term"`
	Since float64 `json:"since_seconds"`
}

// Status returns the status of a job; "" means the current one, or else the last.
func (l *Leader) Status(id job.ID) (s Status, err error) {
	err = l.asLeader(func(now time.Time) error {
		j := l.listedJob(id)
		if id != "" && j == nil {
			return noJobError(id)
		}
		s = l.newStatus(now, j)
		return nil
	})
	return s, err
}

// newStatus returns a job's status; j may be nil. l.mu is held.
func (l *Leader) newStatus(now time.Time, j *ledger.Job) Status {
	t, state := l.term, l.term.job
	s := Status{
		Version: wire.Version, Phase: PhaseIdle,
		Leader: Info{ID: l.cfg.ID, PID: os.Getpid(), NATS: l.cfg.Hub.Addr(), Term: t.number, Since: now.Sub(t.since).Seconds()},
	}
	for _, e := range state.errors {
		s.Errors = append(s.Errors, e.text)
	}
	if j == nil {
		return s
	}
	s.Job, s.Phase, s.Steps, s.Generation = j.ID, phase(j), j.Info.Steps, j.Generation
	s.Roster, s.Rosters, s.Fired, s.End = j.Roster, j.History, j.Fired, j.End
	s.Advice = roster.Advice(l.specs.get(j).Lanes, len(j.Roster.Members))
	v := l.view(now, state, j)
	if j.ID == state.id {
		s.Record, s.Evaluated, s.RecordedStep = state.records.last, state.records.evaluated, state.records.written
		s.Waiting, s.SavedStep = state.waiting, state.memory.savedStep
	} else {
		l.addLedgerStatus(j, &s)
	}
	v.memory.savedStep = s.SavedStep
	s.Nodes, s.Step = v.nodeStatuses(), max(s.Step, v.step())
	s.Errors = append(s.Errors, v.errors()...)
	slices.Sort(s.Errors)
	return s
}

// addLedgerStatus fills in what only the ledger knows of a job that has ended or is queued.
func (l *Leader) addLedgerStatus(j *ledger.Job, s *Status) {
	if j.LastCheckpoint != nil {
		s.Step, s.SavedStep = j.LastCheckpoint.Step, j.LastCheckpoint.Step
	}
	if cur := l.currentJob(); j.End == nil && cur.ID != j.ID {
		s.Waiting = fmt.Sprintf("job %s runs first", cur.ID)
	}
}

// step returns the highest step that a node has finished. Above the last checkpoint, nodes that
// have left or are from an older generation do not count.
func (v *view) step() (step uint64) {
	for _, n := range v.nodes {
		hb := n.heartbeat
		gone := !v.job.Roster.Has(hb.ID) && (hb.Leaving || !v.alive(n))
		if hb.Step <= v.memory.savedStep || v.job.HasTrained(hb.ID) && !gone && hb.Generation == v.job.Generation {
			step = max(step, hb.Step)
		}
	}
	return step
}

// errors lists what is wrong with the job and its nodes.
func (v *view) errors() (all []string) {
	skips := false
	for _, n := range v.nodes {
		if n.heartbeat.Error != "" {
			all = append(all, n.errorText())
		}
		skips = skips || v.job.HasTrained(n.heartbeat.ID) && n.heartbeat.SkippedCheckpoint > v.memory.savedStep
	}
	if skips && v.job.End == nil {
		all = append(all, "checkpoints are skipped because the store is too slow; raise save_steps")
	}
	if v.job.WentBack != "" {
		all = append(all, v.job.WentBack)
	}
	return all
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

// nodeStatuses describes the job's nodes: the roster's by rank, then the others.
func (v *view) nodeStatuses() (out []NodeStatus) {
	for _, n := range v.nodes {
		out = append(out, v.nodeStatus(n))
	}
	slices.SortStableFunc(out, func(a, b NodeStatus) int { return cmp.Compare(uint(a.Rank), uint(b.Rank)) })
	return out
}

func (v *view) nodeStatus(n *nodeState) NodeStatus {
	hb, r := n.heartbeat, v.job.Roster
	s := NodeStatus{
		ID: hb.ID, Name: hb.Name, Host: hb.Host, PID: hb.PID, State: hb.State, Rank: r.Rank(hb.ID), Roster: hb.Roster, Step: hb.Step,
		Silent: v.now.Sub(n.lastSeen).Seconds(), Error: hb.Error, KeptOut: roster.KeptOut(v.now, r, v.rosterHeartbeat(n)),
	}
	if s.Rank >= 0 {
		s.Lanes = r.Members[s.Rank].Lanes
	}
	switch {
	case hb.Leaving && s.Rank < 0:
		s.State = StateLeft
	case !v.alive(n):
		s.State = StateLost
	}
	return s
}

// RefusedByNodes returns how many connections and messages the members have refused, as far as
// they have reported it to this coordinator.
func (l *Leader) RefusedByNodes() (n uint64) {
	l.locked(func() { n = l.nodes.refused })
	return n
}
