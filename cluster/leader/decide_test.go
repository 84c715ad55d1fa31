package leader

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/ledger"
	"carillon/cluster/schedule"
	"carillon/cluster/wire"
	"carillon/internal/errcode"
	"carillon/internal/timeouts"
	"carillon/job"
	"carillon/objstore"
	"carillon/train/roster"
)

// A change modifies the default view of newView.
type change = func(*view)

// newView returns the view of a leader whose job needs nothing: n1 and n2 have done step
// 5 of 20, and step 4 is saved.
func newView(changes ...change) *view {
	number := job.RosterNumber{Incarnation: 1, Count: 1}
	v := &view{
		now: start,
		spec: job.Spec{
			Batching:  job.Batching{Lanes: 8},
			Placement: job.Placement{Nodes: 2},
		},
		memory: leaderMemory{storeOpened: true, savedStep: 4, jobSince: start.Add(-time.Hour), lastSave: start},
		job: &ledger.Job{
			ID: "j", Info: ledger.Submit{Steps: 20, Identity: "ee"}, Incarnation: 1,
			Fingerprint: ledger.Fingerprint{Hash: "aa", Kind: "cpu"},
			Roster:      roster.Roster{Number: number, Members: []roster.Member{{ID: "n1", Name: "n1"}, {ID: "n2", Name: "n2"}}},
		},
	}

	for _, name := range []string{"n1", "n2"} {
		v.nodes = append(v.nodes, newNode(name, func(hb *wire.NodeHeartbeat) { hb.Roster, hb.Step = number, 5 }))
	}
	for _, c := range changes {
		c(v)
	}
	return v
}

// newNode returns a node that is ready. Its machine is the part of the name before ":".
func newNode(name string, report func(*wire.NodeHeartbeat)) *nodeState {
	n := &nodeState{
		lastSeen: start, readySince: start,
		heartbeat: wire.NodeHeartbeat{Job: "j", ID: job.NodeID(name), Name: name, Ready: true, Fingerprint: "aa", Kind: "cpu"},
	}
	if report != nil {
		report(&n.heartbeat)
	}
	return n
}

// node changes the report of a node, or adds the node.
func node(name string, report func(*wire.NodeHeartbeat)) change {
	return func(v *view) {
		i := slices.IndexFunc(v.nodes, func(n *nodeState) bool { return n.heartbeat.Name == name })
		if i < 0 {
			v.nodes = append(v.nodes, newNode(name, report))
			v.nodes[len(v.nodes)-1].heartbeat.Following = v.job.Roster.Number
		} else {
			report(&v.nodes[i].heartbeat)
		}
	}
}

func both(report func(*wire.NodeHeartbeat)) change {
	return func(v *view) {
		node("n1", report)(v)
		node("n2", report)(v)
	}
}

func failed(hb *wire.NodeHeartbeat)    { hb.Error, hb.Ready = "no driver", false }
func leaving(hb *wire.NodeHeartbeat)   { hb.Leaving = true }
func givesUp(hb *wire.NodeHeartbeat)   { hb.Leaving, hb.GaveUp = true, true }
func finished(hb *wire.NodeHeartbeat)  { hb.Finished = true }
func compiling(hb *wire.NodeHeartbeat) { hb.Ready = false }

func otherBits(hb *wire.NodeHeartbeat) { hb.Fingerprint = "bb" }

func hasStopped(hb *wire.NodeHeartbeat) { hb.Stopped = true }

// machine adds a machine with the given number of failed starts, and records their strikes.
func machine(name string, failures int, reports ...func(*wire.MachineHeartbeat)) change {
	return func(v *view) {
		m := newMachineState(start, wire.MachineHeartbeat{
			ID: job.NewNodeID(name), Offer: schedule.Offer{Kind: "cpu"}, FailedStarts: failures,
		})
		if failures > 0 {
			m.heartbeat.Error = "no driver"
		}
		for _, report := range reports {
			report(&m.heartbeat)
		}
		v.machines = append(v.machines, m)

		if v.strikes == nil {
			v.strikes = map[string][]ledger.Strike{}
		}
		for i := range failures {
			m.heartbeat.Failures = uint(i + 1)
			for _, s := range v.reportedStrikes() {
				s.Step = v.step()
				if !ledger.HasStrike(v.strikes[s.Machine], s.ID) {
					v.strikes[s.Machine] = append(v.strikes[s.Machine], s)
				}
			}
		}
	}
}

func departs(hb *wire.MachineHeartbeat) { hb.Leaving = true }

// failsWith adds machines that have failed to start the job four times.
func failsWith(code errcode.Code, names ...string) change {
	return func(v *view) {
		for _, name := range names {
			machine(name, 4, func(hb *wire.MachineHeartbeat) { hb.ErrorCode = code })(v)
		}
	}
}

// hasTrained gives the job a checkpoint, and a roster in this submission.
func hasTrained(v *view) {
	complete(4)(v)
	v.job.History = make([]ledger.RosterChange, 1)
	v.job.Former = []job.NodeID{job.NewNodeID("preempted")}
}

func crashesForAnHour(v *view) { v.memory.crashing.since = v.now.Add(-repairWait) }

func evalDue(v *view) {
	v.memory.evalDue = true
	if v.job.LastCheckpoint != nil {
		v.job.LastCheckpoint.EvalDue = true
	}
}

// faulty is the report of a node whose device has worked on step 5, and then had a fault.
func faulty(code errcode.Code) func(*wire.NodeHeartbeat) {
	return func(hb *wire.NodeHeartbeat) { hb.ErrorCode, hb.Error, hb.Untested = code, string(code), 5 }
}

func hasStrike(v *view) { v.recorded = []job.NodeID{"n2"} }

func rollbackIsLate(v *view) { v.memory.rollback.since = start.Add(-time.Hour) }

func mixed(v *view) { v.spec.Mixed = true }

// cannotRead is the report of a node that found the newest checkpoint damaged.
func cannotRead(hb *wire.NodeHeartbeat) { hb.Step, hb.DamagedStep = 0, 4 }

// stranger is the report of a node that cannot join, and says that it has done many steps.
func stranger(hb *wire.NodeHeartbeat) { hb.Ready, hb.Step = false, 1000 }

func formerMember(name string) change {
	return func(v *view) {
		v.job.Former = append(v.job.Former, job.NodeID(name))
		node(name, func(hb *wire.NodeHeartbeat) { hb.Leaving = true })(v)
	}
}

func evaluated(step uint64) func(*wire.NodeHeartbeat) {
	return func(hb *wire.NodeHeartbeat) { hb.Eval = &checkpoint.Eval{Step: step} }
}

// n2Joins plans a roster with n2, which n1 has not switched to yet.
func n2Joins(v *view) {
	r := &v.job.Roster
	r.Kind = roster.Planned
	r.Joiners = 1
	r.Base = r.Number
	r.Number.Count++
}

// withoutN2 makes n1 the only member; n2 is ready to join.
func withoutN2(v *view) {
	v.job.Roster.Members = v.job.Roster.Members[:1]
	node("n2", func(hb *wire.NodeHeartbeat) { hb.Following = v.job.Roster.Number })(v)
}

func inCluster(v *view) {
	v.permanent = true
	v.canGetNodes = true
}

func launched(v *view) { v.canGetNodes = true }
func fault(v *view)    { v.memory.fault = objstore.ErrFull }

func disconnected(v *view) {
	for _, n := range v.nodes {
		n.disconnected = true
	}
}

func silent(v *view)         { v.now = start.Add(timeouts.Network + time.Second) }
func noFingerprint(v *view)  { v.job.Fingerprint.Hash = "" }
func notClaimed(v *view)     { v.job.Incarnation = 0 }
func storeNotOpened(v *view) { v.memory.storeOpened = false }

// notStarted removes the roster and the nodes.
func notStarted(v *view) { v.job.Roster, v.nodes = roster.Roster{}, nil }

func saved(step uint64) change { return func(v *view) { v.memory.savedStep = step } }

func unwritten(since time.Duration) change {
	return func(v *view) { v.memory.unwritten = lasting{start.Add(-since)} }
}

func complete(step uint64) change {
	return func(v *view) {
		v.job.LastCheckpoint = &ledger.Checkpoint{Step: step, Chunks: make([]checkpoint.Chunk, 1)}
	}
}

func stopped(reason string) change {
	return func(v *view) { v.job.Stop = &ledger.Stop{Reason: reason} }
}

func drillAt(step uint64) change {
	return func(v *view) { v.job.Info.Drills = []job.Drill{killLeader(step)} }
}

func drillFired(step uint64) change {
	return func(v *view) { v.job.Fired = []job.Drill{killLeader(step)} }
}

func killLeader(step uint64) job.Drill {
	return job.Drill{Kind: job.DrillKill, Target: job.DrillCoordinator, Step: step}
}

// bestIsOld sets an early stopping patience of two evaluations. The best evaluation is that of step 2, and since
// is the number of evaluations after it.
func bestIsOld(since int) change {
	return func(v *view) {
		v.spec.LoadBestModelAtEnd = true
		v.spec.EvalSteps = 2
		v.spec.EarlyStoppingPatience = 2
		v.job.BestSoFar = checkpoint.BestSoFar{Step: 4, Since: since, Best: checkpoint.Eval{Step: 2}}
	}
}

// describe returns an entry in a few words.
func describe(e *ledger.Entry) string {
	switch {
	case e == nil:
		return ""
	case e.End != nil && e.End.Error != "":
		return "fail"
	case e.End != nil && e.End.Stopped != "":
		return fmt.Sprint("stopped ", e.End.Step)
	case e.End != nil && e.End.Paused:
		return fmt.Sprint("paused ", e.End.Step)
	case e.Strike != nil:
		return "strike " + string(e.Strike.ID)
	case e.Mix != nil:
		return "mix"
	case e.End != nil:
		return fmt.Sprint("end ", e.End.Step)
	case e.Suspend != nil:
		return "suspend"
	case e.Fingerprint != nil:
		return "fingerprint " + e.Fingerprint.Hash
	case e.Drill != nil:
		return "drill " + e.Drill.String()
	case e.Stop != nil:
		return "stop"
	case e.Eval != nil:
		return fmt.Sprint("eval ", e.Eval.Step)
	case e.Roster != nil:
		var names []string
		for _, m := range e.Roster.Members {
			names = append(names, m.Name)
		}
		return "roster " + strings.Join(names, " ")
	}
	return "another entry"
}

func TestDecideHasRowsForEveryRuleAndTheirOrder(t *testing.T) {
	for _, tt := range []struct {
		rule    string
		changes []change
		entry   string // the result of describe
		reason  string // a substring of the decision's reason
	}{
		{"nothing to do", nil, "", ""},
		{
			"a job pauses after the step that was asked for", []change{func(v *view) { v.spec.PauseAfter = 5 }, saved(5)}, "paused 5",
			"step 5 of 20 is saved",
		},
		{"a job that has ended stays so", []change{fault, func(v *view) { v.job.End = &ledger.End{Step: 20} }}, "", ""},

		{"a fault ends the job", []change{fault}, "fail", "the store is full"},
		{"a fault comes before a member's error", []change{fault, node("n1", failed)}, "fail", "the store is full"},

		{"a member's error ends the job", []change{node("n2", failed)}, "fail", "n2: no driver"},
		{
			"in a cluster the other machines go on", []change{inCluster, node("n2", failed)}, "roster n1",
			"n2 is lost (it ended with an error)",
		},
		{"unless they fail, too", []change{inCluster, both(failed)}, "fail", "n1: no driver"},
		{"or are lost", []change{inCluster, silent, node("n2", failed)}, "fail", "n2: no driver"},
		{"the error of a node outside the roster does not", []change{node("n3", failed)}, "", ""},
		{"nor does that of a joiner before the switch", []change{n2Joins, node("n2", failed)}, "roster n1", "n2 cannot join any more"},
		{"a hang is recorded", []change{node("n2", faulty(errcode.DeviceHung))}, "strike n2", "n2: device_hung"},
		{"and does not end the job", []change{hasStrike, node("n2", faulty(errcode.DeviceHung))}, "roster n1", "n2 is lost"},
		{
			"nothing is decided until the job has gone back from wrong results",
			[]change{hasStrike, saved(20), node("n2", faulty(errcode.WrongResults))}, "", "going back before step 5",
		},
		{
			"unless that takes too long",
			[]change{hasStrike, rollbackIsLate, node("n2", faulty(errcode.WrongResults))}, "fail", "restore a checkpoint before step 5",
		},
		{"a member's error comes before the end", []change{saved(20), node("n2", failed)}, "fail", "n2: no driver"},

		{
			"one error at the start ends the job on a single machine", []change{notStarted, node("n1", failed), node("n2", compiling)},
			"fail", "n1: no driver",
		},
		{"so does a node that is refused", []change{notStarted, node("n1", otherBits)}, "fail", "mixed: true"},
		{"three failed starts do not end a cluster's job", []change{inCluster, notStarted, machine("a", 3)}, "", "0 of 2 nodes are ready"},
		{"the store's fault does not", []change{inCluster, notStarted, failsWith(errcode.StoreUnavailable, "a", "b", "c")}, "", "0 of 2"},
		{"unless the cluster is temporary", []change{launched, notStarted, failsWith(errcode.StoreUnavailable, "a")}, "fail", "a: "},
		{"but not after steps", []change{launched, notStarted, hasTrained, failsWith(errcode.StoreUnavailable, "a")}, "", "0 of 2"},
		{"crashes on all machines end it", []change{inCluster, notStarted, failsWith(errcode.Crashed, "a", "b")}, "fail", "on a, b: "},
		{"but not one each", []change{inCluster, notStarted, machine("a", 1), machine("b", 1), machine("c", 1)}, "", "0 of 2"},
		{
			"a large cluster tries only three machines",
			[]change{inCluster, notStarted, machine("a", 2), machine("b", 2), machine("c", 2), machine("d", 0)}, "fail", "6 times",
		},
		{
			"but waits for one that is still compiling",
			[]change{inCluster, notStarted, failsWith(errcode.Crashed, "a", "b", "c"), machine("d", 0), node("d", compiling)}, "", "0 of 2",
		},
		{"four failed starts end it", []change{inCluster, notStarted, machine("a", 4)}, "fail", "a: no driver"},
		{
			"but not while another machine has failed less often", []change{inCluster, notStarted, machine("a", 4), machine("b", 1)}, "",
			"0 of 2 nodes are ready",
		},
		{"or has not failed", []change{inCluster, notStarted, machine("a", 4), machine("b", 0)}, "", "0 of 2 nodes are ready"},
		{"unless that one leaves", []change{inCluster, notStarted, machine("a", 4), machine("b", 0, departs)}, "fail", "a: no driver"},
		{
			"nor if a node of the machine is ready now", []change{inCluster, notStarted, machine("a", 4), node("a:0", nil)}, "",
			"1 of 2 nodes are ready",
		},
		{"a refused node is not ready", []change{inCluster, notStarted, machine("a", 4), node("a:0", otherBits)}, "fail", "a: no driver"},
		{
			"failures of an earlier submission do not count",
			[]change{inCluster, notStarted, machine("a", 4, func(hb *wire.MachineHeartbeat) { hb.Submission = "old" })}, "",
			"0 of 2 nodes are ready",
		},
		{
			"a resumed job that no machine can start ends, too", []change{inCluster, notStarted, complete(4), machine("a", 4)}, "fail",
			"a: no driver",
		},
		{
			"a job that has trained waits for other machines", []change{inCluster, notStarted, hasTrained, machine("a", 4)}, "",
			"0 of 2 nodes are ready",
		},
		{"but not forever", []change{inCluster, notStarted, hasTrained, crashesForAnHour, machine("a", 4)}, "fail", "no driver"},
		{
			"a stop comes before failed starts",
			[]change{inCluster, notStarted, hasTrained, stopped("enough"), machine("a", 4)}, "stopped 4", "stopped (enough)",
		},
		{"so does the end", []change{notStarted, saved(20), node("n1", failed)}, "end 20", "step 20 of 20 is saved"},

		{"the job ends when its last step is saved", []change{saved(20)}, "end 20", "step 20 of 20 is saved"},
		{"but not before this leader has read HEAD", []change{saved(20), storeNotOpened}, "", ""},
		{"nor before the last evaluation is saved", []change{saved(20), evalDue}, "", ""},
		{"the end comes before a drill", []change{saved(20), drillAt(6)}, "end 20", "step 20 of 20 is saved"},
		{"the end waits for metrics.jsonl", []change{saved(20), unwritten(metricsTimeout - 1)}, "", "metrics.jsonl"},
		{"also if the job fails", []change{fault, unwritten(0)}, "", "metrics.jsonl"},
		{"but not forever", []change{saved(20), unwritten(metricsTimeout)}, "end 20", "step 20 of 20 is saved"},

		{
			"a stopped job ends when its last finished step is saved",
			[]change{stopped("Ctrl-C"), complete(5), saved(5), both(hasStopped)}, "stopped 5", "stopped (Ctrl-C), step 5 is saved",
		},
		{
			"also without the step's evaluation", []change{stopped("Ctrl-C"), complete(20), saved(20), evalDue, both(hasStopped)},
			"stopped 20", "step 20 is saved",
		},
		{"but not before", []change{stopped("Ctrl-C"), complete(4), both(hasStopped)}, "", "step 5 of n1 is being saved"},
		{
			"nor before all members have stopped", []change{stopped("Ctrl-C"), complete(5), saved(5), node("n1", hasStopped)}, "",
			"n2 has not stopped yet",
		},
		{
			"nor before HEAD names the last complete checkpoint", []change{stopped("Ctrl-C"), complete(5), both(hasStopped)}, "",
			"step 5 is being committed",
		},
		{
			"it does not wait for a spare", []change{stopped("Ctrl-C"), complete(5), saved(5), both(hasStopped), node("n3", nil)},
			"stopped 5", "step 5 is saved",
		},
		{"nor for more machines", []change{stopped("Ctrl-C"), notStarted, node("n1", nil)}, "stopped 0", "step 0 is saved"},
		{
			"nor for a store that it has not used", []change{stopped("Ctrl-C"), notStarted, notClaimed, storeNotOpened}, "stopped 0",
			"step 0 is saved",
		},
		{
			"a stopped job without nodes ends with what is saved", []change{stopped("Ctrl-C"), complete(4), disconnected}, "stopped 4",
			"stopped (Ctrl-C), step 4 is saved",
		},
		{
			"but members that are only silent may have trained on", []change{stopped("Ctrl-C"), complete(5), saved(5), silent}, "",
			"n1 has not stopped yet",
		},
		{
			"they are not waited for forever",
			[]change{stopped("Ctrl-C"), complete(4), func(v *view) { v.now = start.Add(returnTimeout + 1) }}, "stopped 4",
			"step 4 is saved",
		},

		{
			"a cluster's job is suspended if all its nodes have left",
			[]change{inCluster, stopped(ledger.AllLeave), complete(5), saved(5), both(leaving), both(hasStopped)}, "suspend",
			"all nodes have left, step 5 is saved",
		},
		{
			"carillon train's job ends then", []change{stopped(ledger.AllLeave), complete(5), saved(5), both(leaving), both(hasStopped)},
			"stopped 5", "stopped (every node is leaving), step 5 is saved",
		},
		{
			"a cluster's job that a user has stopped ends, too",
			[]change{inCluster, stopped("enough"), complete(5), saved(5), both(hasStopped)}, "stopped 5",
			"stopped (enough), step 5 is saved",
		},

		{
			"the first fingerprint is recorded", []change{noFingerprint}, "fingerprint aa",
			"the job takes nodes like n1, with backend fingerprint aa",
		},
		{
			"but not that of a node that is refused",
			[]change{noFingerprint, node("n1",
				func(hb *wire.NodeHeartbeat) { hb.Identity, hb.Fingerprint = "ff", "bb" })}, "fingerprint aa",
			"the job takes nodes like n2, with backend fingerprint aa",
		},
		{"a missing kind is recorded", []change{func(v *view) { v.job.Fingerprint.Kind = "" }}, "fingerprint aa", "the job trains on cpu"},
		{"none is recorded before the checkpoint's is known", []change{noFingerprint, notClaimed}, "", ""},
		{
			"a fingerprint comes before a drill", []change{noFingerprint, drillAt(6)}, "fingerprint aa",
			"the job takes nodes like n1, with backend fingerprint aa",
		},
		{
			"and before the first roster", []change{noFingerprint, notStarted, node("n1", nil), node("n2", nil)}, "fingerprint aa",
			"the job takes nodes like n1, with backend fingerprint aa",
		},

		{
			"a drill kills the leader during its step", []change{drillAt(6)}, "drill kill=coordinator@6",
			"drill kill=coordinator@6: step 5 is done",
		},
		{"but not before", []change{drillAt(7)}, "", ""},
		{"nor twice", []change{drillAt(6), drillFired(6)}, "", ""},
		{"nor because of a node that never trained", []change{drillAt(7), node("n3", stranger)}, "", ""},
		{"nor before the first step is done", []change{drillAt(1), both(func(hb *wire.NodeHeartbeat) { hb.Step = 0 })}, "", ""},
		{
			"no better evaluation for too long makes its step the last one", []change{bestIsOld(2)}, "end 4",
			"the validation loss has not improved since step 2",
		},
		{"which must be saved first", []change{bestIsOld(2), saved(2), node("n1", evaluated(6))}, "", ""},

		{"the job stops if all members are leaving", []change{both(leaving)}, "stop", "every node is leaving"},
		{"even if a spare is ready", []change{both(leaving), node("n3", nil)}, "stop", "every node is leaving"},
		{"only once", []change{both(leaving), stopped(ledger.AllLeave)}, "", "n1 has not stopped yet"},
		{
			"also in the last evaluation", []change{both(leaving), both(func(hb *wire.NodeHeartbeat) { hb.Step = 20 })}, "stop",
			"every node is leaving",
		},
		{"or if the others give up", []change{both(leaving), node("n2", givesUp)}, "stop", "every node is leaving"},
		{"or are only planned to join", []change{n2Joins, node("n1", leaving)}, "stop", "every node is leaving"},
		{
			"or if the last node with unsaved steps is no member",
			[]change{disconnected, formerMember("n0"), node("n0", func(hb *wire.NodeHeartbeat) { hb.Step = 5 })}, "stop",
			"every node is leaving",
		},
		{"not because the only one gives up: another follows when it has ended", []change{withoutN2, node("n1", givesUp)}, "", ""},
		{"if one stays it trains on", []change{node("n2", leaving)}, "roster n1", "2 -> 1 nodes: n2 leaves"},

		{"the roster follows roster.Next", []change{node("n3", nil)}, "roster n1 n2 n3", "2 -> 3 nodes: n3 joins"},
		{"nobody joins who trains another job", []change{node("n3", func(hb *wire.NodeHeartbeat) { hb.Identity = "ff" })}, "", ""},
		{"nor whose backend gives other bits", []change{node("n3", func(hb *wire.NodeHeartbeat) { hb.Fingerprint = "bb" })}, "", ""},
		{"if the recipe allows it, that is recorded first", []change{mixed, node("n3", otherBits)}, "mix", "n3 computes different bits"},
		{
			"and then it joins", []change{mixed, func(v *view) { v.job.Mixed = true }, node("n3", otherBits)}, "roster n1 n2 n3",
			"2 -> 3 nodes: n3 joins",
		},
		{"a node that has stopped does not join again", []change{node("n3", hasStopped)}, "", ""},
		{"nothing is decided while all members save the last step", []change{both(finished)}, "", "have finished"},
		{
			"no roster starts from a damaged checkpoint", []change{notStarted, node("n1", cannotRead), node("n2", cannotRead)}, "",
			"the checkpoint of step 4 is damaged",
		},
		{
			"unless the leader found it whole",
			[]change{notStarted, node("n1", cannotRead), node("n2", cannotRead), func(v *view) { v.memory.verifiedStep = 4 }},
			"roster n1 n2", "2 of 2 nodes are ready",
		},
		{"or another node has a newer state", []change{node("n3", cannotRead)}, "roster n1 n2 n3", "2 -> 3 nodes: n3 joins"},
		{
			"a node from before the job went back takes no part",
			[]change{func(v *view) { v.job.Generation = 1 }, node("n1", func(hb *wire.NodeHeartbeat) { hb.Generation = 1 })}, "roster n1",
			"n2 is lost",
		},
		{"there is no roster before the store is claimed", []change{notClaimed, notStarted, node("n1", nil), node("n2", nil)}, "", ""},
		{
			"nor before the recipe is known",
			[]change{func(v *view) { v.spec = job.Spec{} }, notStarted, node("n1", nil), node("n2", nil)}, "", "",
		},
	} {
		t.Run(tt.rule, func(t *testing.T) {
			d := decide(newView(tt.changes...))
			hasReason := strings.Contains(d.reason, tt.reason) && (tt.reason != "" || d.reason == "")
			if got := describe(d.entry); got != tt.entry || !hasReason {
				t.Errorf("got %q because %q, want %q because %q", got, d.reason, tt.entry, tt.reason)
			}
		})
	}
}

func TestRankZeroSavesWhenItIsDue(t *testing.T) {
	everyMinute := func(v *view) { v.spec.SaveMinutes = 1 }
	after := func(d time.Duration) change { return func(v *view) { v.now = start.Add(d) } }
	for _, tt := range []struct {
		name    string
		changes []change
		want    bool
	}{
		{"59 s after the last", []change{everyMinute, after(59 * time.Second)}, false},
		{"60 s after the last", []change{everyMinute, after(time.Minute)}, true},
		{"without save_minutes", []change{after(time.Hour)}, false},
	} {
		if got := newView(tt.changes...).saveDue(); got != tt.want {
			t.Errorf("%s: due is %v, want %v", tt.name, got, tt.want)
		}
	}
}

func TestDrillHoldsRankZeroForAJoiner(t *testing.T) {
	joinAt5 := func(v *view) { v.job.Info.Drills = []job.Drill{{Kind: job.DrillJoin, Target: "n3", Step: 5}} }
	joiner := func(ready bool) change {
		return node("n3", func(hb *wire.NodeHeartbeat) { hb.JoinAfter, hb.Ready = 5, ready })
	}
	full := func(v *view) { v.spec.Lanes = 2 }
	former := func(v *view) { v.job.Former = []job.NodeID{job.NewNodeID("n3")} }
	member := func(v *view) {
		v.job.Roster.Members = append(v.job.Roster.Members, roster.Member{ID: "n3", Name: "n3"})
	}

	for _, tt := range []struct {
		name    string
		changes []change
		want    bool
	}{
		{"nobody is known yet", nil, true},
		{"it has not started", []change{joinAt5}, true},
		{"it is ready, but no member", []change{joinAt5, joiner(true)}, true},
		{"it is a member", []change{joinAt5, joiner(true), member}, false},
		{"a forced roster has replaced its plan", []change{joinAt5, joiner(true), former}, true},
		{"it has joined and died", []change{joinAt5, former}, false},
		{"all lanes are taken, and it is a spare", []change{joinAt5, joiner(true), full}, false},
		{"all lanes are taken, and it compiles", []change{joinAt5, joiner(false), full}, true},
	} {
		if got := newView(tt.changes...).holdsForJoiner(5); got != tt.want {
			t.Errorf("%s: rank 0 is held: %v, want %v", tt.name, got, tt.want)
		}
	}
}

// A node may join and be killed between two requests for the status.
func TestAJoinDrillStaysFired(t *testing.T) {
	j := &ledger.Job{}
	j.Info.Drills = []job.Drill{{Kind: job.DrillJoin, Target: "n3", Step: 5}, {Kind: job.DrillJoin, Target: "n4", Step: 9}}
	j.Former = []job.NodeID{job.NewNodeID("n3")}
	if got, want := firedDrills(j), j.Info.Drills[:1]; !slices.Equal(got, want) {
		t.Errorf("fired %v, want %v", got, want)
	}
}
