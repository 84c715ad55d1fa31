package leader

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/job"
	"carillon/train/roster"
)

// Status returns the status of a job. An empty id means the oldest open job, or the last job if all have ended.
func (l *Leader) Status(id job.ID) (s api.Status, err error) {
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
func (l *Leader) newStatus(now time.Time, j *ledger.Job) api.Status {
	t := l.term
	s := api.Status{
		Version: wire.Version,
		Leader: api.Leader{
			ID:    l.cfg.ID,
			PID:   os.Getpid(),
			NATS:  l.cfg.Hub.Addr(),
			Term:  t.number,
			Since: now.Sub(t.since).Seconds(),
		},
	}

	if j == nil {
		s.Errors = fitErrors(l.machineWarnings(now))
		return s
	}

	problems := l.machineWarnings(now)
	state := t.stateOf(j)
	for _, e := range state.errors {
		problems = append(problems, e.text)
	}
	slices.Sort(problems)

	s.Job = j.ID
	s.Owner = j.Owner
	s.RunTime = j.RunTime(l.clock(now)).Seconds()
	s.OutOfTime = j.Scheduling.TimeLimit > 0 && j.RunTime(l.clock(now)) >= j.Scheduling.TimeLimit
	s.Identity = j.Info.Identity
	s.State, s.Waiting = l.stateAndReason(j)
	s.Steps = j.Info.Steps
	s.Generation = j.Generation
	s.Roster = j.Roster
	s.Rosters = j.History
	s.Fired = firedDrills(j)
	s.End = j.End
	s.Mixed = j.Mixed
	if spec, err := l.specs.get(j); err == nil { // The job's end reports the error.
		s.Advice = roster.Advice(spec.Lanes, j.Roster.Members)
		s.Upgrades = slices.DeleteFunc(slices.Clone(spec.Upgrades), func(u job.Upgrade) bool { return u.Step >= j.Info.Steps })
	}

	s.Record = state.records.last
	s.Evaluated = state.records.evaluated
	s.RecordedStep = state.records.written
	s.Ending = j.Stop != nil || state.waiting == waitingForMetrics
	s.MetricsError = state.errors[topicMetrics].text

	v := l.view(now, state, j)
	if !state.memory.storeOpened || j.End != nil {
		// This leader does not follow the job's HEAD, so only the ledger knows the saved step.
		v.memory.savedStep = j.SavedStep()
	}
	s.SavedStep = v.memory.savedStep
	s.Step = v.step()
	s.CannotSave = j.End == nil && state.saveError(v) != ""

	nodes := v.nodeStatuses()
	s.Slowest = slowest(nodes)
	s.Nodes, s.MoreNodes = fit(nodes)

	s.Errors = fitErrors(append(problems, v.errors()...))
	return s
}

// stateAndReason returns a job's state, and what it waits for. l.mu is held.
func (l *Leader) stateAndReason(j *ledger.Job) (job.State, string) {
	hasMachines := !l.canGetNodes() || l.term.scheduler.hasMachines(j.ID)

	switch state := j.State(hasMachines); state {
	case job.Queued:
		if why := l.term.stateOf(j).whyUnclaimed(j); why != "" {
			return state, why
		}

		why := l.term.scheduler.whyQueued(j.ID)
		if err := l.term.stateOf(j).memory.machines.startError(); err != "" {
			why += " (" + err + ")"
		}
		return state, why

	case job.Held:
		if j.IsHeldByAdmin() {
			return state, "it is held until it is released by an administrator"
		}
		return state, "it is held until it is released"

	case job.Waiting:
		s := l.term.stateOf(j)
		failedStart := s.memory.machines.startError()
		return state, cmp.Or(s.errors[topicStore].text, failedStart, s.waiting)

	default:
		return state, l.term.stateOf(j).waiting
	}
}

// slowest returns the name of the member that computes longest in a step. It returns "" if fewer than two members have
// reported their speed.
func slowest(nodes []api.NodeStatus) string {
	measured := slices.DeleteFunc(slices.Clone(nodes), func(n api.NodeStatus) bool { return n.Compute == 0 || n.State == api.StateLost })
	if len(measured) < 2 {
		return ""
	}
	return slices.MaxFunc(measured, func(a, b api.NodeStatus) int { return cmp.Compare(a.Compute, b.Compute) }).Name
}

// maxErrors is how many errors a status lists.
const maxErrors = 30

// fitErrors truncates a list of errors, and adds a line that counts the omitted ones.
func fitErrors(all []string) (out []string) {
	for _, text := range all[:min(len(all), maxErrors)] {
		out = append(out, wire.Shorten(text, maxErrorSize))
	}
	if more := len(all) - len(out); more > 0 {
		out = append(out, fmt.Sprintf("and %d more errors; carillon cluster nodes list shows them by machine", more))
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

		isGone := (hb.Leaving || !v.alive(n)) && !v.job.Roster.Has(hb.ID)
		if !isGone && v.speaksForJob(*hb) {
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

	if v.job.End == nil && v.keepsCrashing() {
		all = append(all, fmt.Sprintf("the job has crashed %d times without progress, but another machine may still run it; "+
			"it may wait for up to %.0f minutes for one that is gone", len(v.crashesSinceProgress()), repairWait.Minutes()))
	}

	// The nodes are visited from the oldest to the newest, so that a machine's newer errors replace its older ones.
	byMachine := map[string]string{}
	nodes := slices.SortedFunc(slices.Values(v.nodes), newestFirst)
	for _, n := range slices.Backward(nodes) {
		hb := &n.heartbeat
		switch {
		case hb.Error != "":
			byMachine[n.machine()] = n.errorOf(string(hb.ID)).Error()
		case hb.StoreError != "" && v.alive(n) && v.job.End == nil:
			byMachine[n.machine()] = hb.Name + ": " + hb.StoreError
		}
	}

	for _, m := range v.machines {
		if text := v.machineError(m); text != "" && m.alive(v.now) {
			byMachine[m.name] = m.name + " cannot run the job: " + text
		}
	}

	return slices.Concat(all, v.addressErrors(), slices.Sorted(maps.Values(byMachine)))
}

// addressErrors names each node that others cannot reach, and the fix.
func (v *view) addressErrors() []string {
	step := v.step()
	byNode := map[string]roster.BrokenLink{}
	for _, n := range v.nodes {
		if v.job.End != nil || !v.alive(n) {
			continue
		}

		// A job that needs both nodes keeps trying them, so they may be members.
		for _, f := range v.job.Roster.Failures {
			if f.To == n.heartbeat.Name && f.Count > 1 && f.Step >= step {
				byNode[f.To] = roster.BrokenLink{From: f.From, To: f.To, Addr: n.heartbeat.Addr}
			}
		}
		for _, link := range roster.BrokenLinks(v.now, v.job.Roster, v.rosterHeartbeat(n)) {
			byNode[link.To] = link
		}
	}

	var all []string
	for _, name := range slices.Sorted(maps.Keys(byNode)) {
		all = append(all, fmt.Sprintf("%v; on %s, %s", byNode[name], wire.MachineOf(name), api.AddressAdvice))
	}
	return all
}

// skipsCheckpoints reports whether a node has skipped a checkpoint since the last saved one, because its previous
// upload was still running. Nodes with a store error do not count, because that error is reported instead.
func (v *view) skipsCheckpoints() bool {
	return slices.ContainsFunc(v.nodes, func(n *nodeState) bool {
		return v.speaksForJob(n.heartbeat) && n.heartbeat.SkippedCheckpoint > v.memory.savedStep && n.heartbeat.StoreError == ""
	})
}

// nodeStatuses describes the job's nodes: the members by rank, then the others. Each restart of a node leaves the entry
// of a dead process behind. Of those that are no longer members, only the newest four per node name are listed.
func (v *view) nodeStatuses() (out []api.NodeStatus) {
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

	// Non-members have the rank -1. Comparing the ranks as uint sorts them last.
	slices.SortStableFunc(out, func(a, b api.NodeStatus) int {
		return cmp.Or(cmp.Compare(uint(a.Rank), uint(b.Rank)), cmp.Compare(a.ID, b.ID))
	})
	return out
}

func (v *view) nodeStatus(n *nodeState) api.NodeStatus {
	hb := n.heartbeat
	r := v.job.Roster
	s := api.NodeStatus{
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
		FlashFailure:  hb.FlashFailure,
		Placement:     hb.Placement,
	}

	if s.Rank >= 0 {
		s.Lanes = r.Members[s.Rank].Lanes
		s.Compute = hb.Pace.Lane * float64(r.Members[s.Rank].Rounds())
	}

	hasEndedCleanly := v.job.End != nil && hb.Error == ""
	switch {
	case hb.Leaving && (s.Rank < 0 || hasEndedCleanly):
		s.State = api.StateLeft
	case !v.alive(n):
		s.State = api.StateLost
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
