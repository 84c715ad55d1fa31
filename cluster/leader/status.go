package leader

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/job"
	"carillon/train"
	"carillon/train/roster"
)

// Status describes a job to its users.
type Status struct {
	Version      int                   `json:"version"`
	Job          job.ID                `json:"job"`
	Owner        string                `json:"owner,omitempty"`
	Identity     string                `json:"identity,omitempty"`  // the job's identity, in hex
	State        job.State             `json:"state,omitempty"`     // "": no job was submitted
	Step         uint64                `json:"step"`                // the highest that a node has finished
	Steps        uint64                `json:"steps"`               // the job's number of steps
	Record       *train.Record         `json:"record,omitempty"`    // the newest
	Evaluated    *train.Record         `json:"evaluated,omitempty"` // the newest with an evaluation
	RecordedStep uint64                `json:"recorded_step"`       // metrics.jsonl ends with this step
	Roster       roster.Roster         `json:"roster"`
	Waiting      string                `json:"waiting,omitempty"` // why there is no new roster
	Ending       bool                  `json:"ending,omitempty"`  // it will end without further steps
	Advice       string                `json:"advice,omitempty"`
	Slowest      string                `json:"slowest,omitempty"`    // the member that sets the pace, of several: see NodeStatus.Compute
	Rosters      []ledger.RosterChange `json:"rosters"`              // the last rosters, oldest first
	Nodes        []NodeStatus          `json:"nodes"`                // members of the roster first, by rank
	MoreNodes    int                   `json:"more_nodes,omitempty"` // how many nodes do not fit into the list
	Leader       Info                  `json:"leader"`
	SavedStep    uint64                `json:"saved_step"` // step of the checkpoint that HEAD names
	Generation   uint64                `json:"generation"`
	Mixed        bool                  `json:"mixed,omitempty"` // backends with different bits have trained: the result is not reproducible
	Fired        []job.Drill           `json:"fired"`           // drills that killed a coordinator or put a node into a roster
	Errors       []string              `json:"errors"`
	RunTime      float64               `json:"run_seconds"`
	OutOfTime    bool                  `json:"out_of_time,omitempty"` // its time limit has passed
	// the one of Errors that says why steps are missing in the metrics file
	MetricsError string      `json:"metrics_error,omitempty"`
	End          *ledger.End `json:"end,omitempty"`
}

// NodeStatus is a node in a Status.
type NodeStatus struct {
	ID       job.NodeID       `json:"id"`
	Name     string           `json:"name"`
	Host     string           `json:"host"`
	PID      int              `json:"pid"`
	State    string           `json:"state"`              // one word
	Activity string           `json:"activity,omitempty"` // such as "saving step 100: 40 %"
	Rank     int              `json:"rank"`               // -1: not in the roster
	Lanes    []int            `json:"lanes"`
	Roster   job.RosterNumber `json:"roster"` // the one the node is on
	Step     uint64           `json:"step"`
	Silent   float64          `json:"silent_seconds"`
	Compute  float64          `json:"compute_seconds,omitempty"` // measured: for its lanes of a step
	Error    string           `json:"error,omitempty"`

	KeptOut string `json:"kept_out,omitempty"` // which members it cannot reach, or cannot be reached by

	Devices       int   `json:"devices,omitempty"` // GPUs or TPU chips that work
	FailedDevices int   `json:"failed_devices,omitempty"`
	Working       []int `json:"working_devices,omitempty"` // with FailedDevices: the numbers of the others

	XLAFlags string `json:"xla_flags,omitempty"` // see backend.FlagsEnv
}

// Info describes the coordinator that answered.
type Info struct {
	ID    string  `json:"id"`
	PID   int     `json:"pid"`
	NATS  string  `json:"nats"`
	Term  uint64  `json:"term"`
	Since float64 `json:"since_seconds"`
}

// Status returns the status of a job; "" means the oldest open one, or else the last.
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
	t := l.term
	s := Status{
		Version: wire.Version,
		Leader:  Info{ID: l.cfg.ID, PID: os.Getpid(), NATS: l.cfg.Hub.Addr(), Term: t.number, Since: now.Sub(t.since).Seconds()},
	}
	s.Errors = append(s.Errors, l.expiringMachines(now)...)
	if j == nil {
		return s
	}
	state := t.stateOf(j)
	for _, e := range state.errors {
		s.Errors = append(s.Errors, e.text)
	}
	s.Job, s.Owner = j.ID, j.Owner
	s.RunTime = j.RunTime(now).Seconds()
	s.OutOfTime = j.Scheduling.TimeLimit > 0 && j.RunTime(now) >= j.Scheduling.TimeLimit
	s.Identity = j.Info.Identity
	s.State, s.Waiting = l.stateAndReason(j)
	s.Steps = j.Info.Steps
	s.Generation = j.Generation
	s.Roster, s.Rosters, s.Fired, s.End, s.Mixed = j.Roster, j.History, firedDrills(j), j.End, j.Mixed
	s.Advice = roster.Advice(l.specs.get(j).Lanes, j.Roster.Members)
	v := l.view(now, state, j)
	s.Record = state.records.last
	s.Evaluated = state.records.evaluated
	s.RecordedStep = state.records.written
	s.Ending = j.Stop != nil || state.waiting == waitingForMetrics
	s.MetricsError = state.errors[topicMetrics].text
	if !state.memory.storeOpened || j.End != nil {
		v.memory.savedStep = j.SavedStep()
	}
	s.SavedStep = v.memory.savedStep
	s.Step = v.step()
	nodes := v.nodeStatuses()
	s.Slowest = slowest(nodes)
	s.Nodes, s.MoreNodes = fit(nodes)
	slices.Sort(s.Errors)
	s.Errors = fitErrors(append(s.Errors, v.errors()...))
	return s
}

// stateAndReason returns a job's state, and what it waits for. l.mu is held.
func (l *Leader) stateAndReason(j *ledger.Job) (job.State, string) {
	switch state := j.State(!l.cfg.Cluster || l.term.scheduler.hasMachines(j.ID)); state {
	case job.Queued:
		return state, l.term.scheduler.whyQueued(j.ID)
	case job.Held:
		return state, "it is held until it is released"
	default:
		return state, l.term.stateOf(j).waiting
	}
}

// slowest returns the name of the member that computes longest in a step, or "" unless several have been measured.
func slowest(nodes []NodeStatus) string {
	measured := slices.DeleteFunc(slices.Clone(nodes), func(n NodeStatus) bool { return n.Compute == 0 || n.State == StateLost })
	if len(measured) < 2 {
		return ""
	}
	return slices.MaxFunc(measured, func(a, b NodeStatus) int { return cmp.Compare(a.Compute, b.Compute) }).Name
}

// maxErrors is how many errors a status lists.
const maxErrors = 30

// fitErrors shortens a list of errors, and says so.
func fitErrors(all []string) (out []string) {
	for _, text := range all[:min(len(all), maxErrors)] {
		out = append(out, wire.Shorten(text, maxErrorSize))
	}
	if more := len(all) - len(out); more > 0 {
		out = append(out, fmt.Sprintf("and %d more errors; carillon nodes lists them by machine", more))
	}
	return out
}

// step returns the highest step that is saved, or that a node has finished. Nodes that have left
// or are from an older generation do not count.
func (v *view) step() uint64 {
	step := v.memory.savedStep
	for _, n := range v.nodes {
		hb := &n.heartbeat
		if hb.Step <= step || hb.Step > v.job.Info.Steps {
			continue
		}
		if gone := (hb.Leaving || !v.alive(n)) && !v.job.Roster.Has(hb.ID); !gone && v.speaksForJob(*hb) {
			step = hb.Step
		}
	}
	return step
}

// errors lists what is wrong with the job, and then the newest error of each machine.
func (v *view) errors() (all []string) {
	if v.job.WentBack != "" {
		all = append(all, v.job.WentBack)
	}
	if v.job.End == nil && v.skipsCheckpoints() {
		all = append(all,
			"checkpoints are skipped, because earlier ones are still being uploaded: "+
				"the store does not respond, or is too slow for save_steps")
	}
	byMachine := map[string]string{}
	for _, n := range slices.Backward(slices.SortedFunc(slices.Values(v.nodes), newestFirst)) {
		if hb := n.heartbeat; hb.Error != "" {
			byMachine[n.machine()] = n.errorOf(string(hb.ID)).Error()
		} else if hb.StoreError != "" && v.alive(n) && v.job.End == nil {
			byMachine[n.machine()] = hb.Name + ": " + hb.StoreError
		}
	}
	for _, m := range v.machines {
		if text := v.machineError(m); text != "" && v.alive(m) {
			byMachine[m.heartbeat.Name] = m.heartbeat.Name + " cannot run the job: " + text
		}
	}
	return append(all, slices.Sorted(maps.Values(byMachine))...)
}

// skipsCheckpoints reports whether a node has skipped a checkpoint since the last saved one, although
// the store answers it.
func (v *view) skipsCheckpoints() bool {
	return slices.ContainsFunc(v.nodes, func(n *nodeState) bool {
		return v.speaksForJob(n.heartbeat) && n.heartbeat.SkippedCheckpoint > v.memory.savedStep && n.heartbeat.StoreError == ""
	})
}

// nodeStatuses describes the job's nodes: the roster's by rank, then the others. For a node that
// was restarted repeatedly it lists only the members and the last maxEnded that have ended.
func (v *view) nodeStatuses() (out []NodeStatus) {
	const maxEnded = 4
	ended := map[string]int{}
	for _, n := range slices.SortedStableFunc(slices.Values(v.nodes), newestFirst) {
		if !v.alive(n) && !v.job.Roster.Has(n.heartbeat.ID) {
			ended[n.heartbeat.Name]++
			if ended[n.heartbeat.Name] > maxEnded {
				continue
			}
		}
		out = append(out, v.nodeStatus(n))
	}
	slices.SortStableFunc(out, func(a, b NodeStatus) int {
		return cmp.Or(cmp.Compare(uint(a.Rank), uint(b.Rank)), cmp.Compare(a.ID, b.ID))
	})
	return out
}

func (v *view) nodeStatus(n *nodeState) NodeStatus {
	hb, r := n.heartbeat, v.job.Roster
	s := NodeStatus{
		ID:            hb.ID,
		Name:          hb.Name,
		Host:          hb.Host,
		PID:           hb.PID,
		State:         hb.State,
		Rank:          r.Rank(hb.ID),
		Roster:        hb.Roster,
		Step:          hb.Step,
		Silent:        v.now.Sub(n.lastSeen).Seconds(),
		Error:         wire.Shorten(hb.Error, maxErrorSize),
		KeptOut:       wire.Shorten(roster.KeptOut(v.now, r, v.rosterHeartbeat(n)), maxErrorSize),
		Devices:       int(hb.DeviceCount),
		FailedDevices: int(hb.FailedDevices),
		Working:       hb.Working,
		XLAFlags:      hb.XLAFlags,
	}
	if s.Rank >= 0 {
		s.Lanes = r.Members[s.Rank].Lanes
		s.Compute = hb.Pace.Lane * float64(r.Members[s.Rank].Rounds())
	}
	switch {
	case hb.Leaving && (s.Rank < 0 || v.job.End != nil && hb.Error == ""):
		s.State = StateLeft
	case !v.alive(n):
		s.State = StateLost
	default:
		s.Activity = wire.Shorten(hb.Activity, maxErrorSize)
	}
	return s
}

// RefusedByNodes returns how many connections and messages the members have refused, as far as
// they have reported it to this coordinator.
func (l *Leader) RefusedByNodes() (n uint64) {
	l.locked(func() { n = l.nodes.refused })
	return n
}
