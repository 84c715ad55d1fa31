package leader

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"carillon/cluster/ledger"
	"carillon/cluster/schedule"
	"carillon/cluster/wire"
	"carillon/internal/errcode"
	"carillon/job"
)

// This file fails a job that keeps crashing (cluster/PROTOCOL.md#a-job-has-a-crash-budget). A crash is any end of a node that
// the job may have caused. The ledger has a strike for each, so the count outlasts an election.

// crashBudget is the number of repeated crashes without progress at which a job fails, like the backoffLimit of a Kubernetes Job.
// The first crash on each machine is free, because one event may end all nodes at once.
const crashBudget = 3

// repairWait is how long a crashing job waits for a machine that may run it: the replacement of a preempted one, or one that has
// no access to the store or the network.
const repairWait = time.Hour

func (v *view) awaitsRepairs() bool { return v.memory.crashing.duration(v.now) < repairWait }

// keepsCrashing reports whether the job would have spent its budget if no other machine could run it.
func (v *view) keepsCrashing() bool {
	repeats, _ := v.repeatedCrashes(v.crashesSinceProgress())

	total := 0
	for _, count := range repeats {
		total += count
	}
	return total >= crashBudget
}

// failOnCrashes fails a job that has spent its budget, and withdraws the strikes that it has caused.
func failOnCrashes(v *view) decision {
	if !v.canGetNodes {
		return decision{}
	}

	crashes := v.crashesSinceProgress()
	if len(crashes) < crashBudget || v.savingFailedNode() != "" {
		return decision{}
	}

	repeats, quarantined := v.repeatedCrashes(crashes)
	canMove, isTrying := v.otherMachines(repeats)
	mayBeReplaced := len(repeats) == 1 && v.awaitsRepairs() && v.hasLostHealthyMachine(repeats)

	// A machine that may itself be at fault counts only once.
	spent := 0
	for machine, count := range repeats {
		if canMove || mayBeReplaced || quarantined[machine] {
			count = 1
		}
		spent += count
	}

	hasRecovered := slices.ContainsFunc(v.machines, func(m *machineState) bool { return repeats[m.name] > 0 && v.readyNodeOn(m) != nil })
	if spent < crashBudget || (canMove && isTrying) || (hasRecovered && !v.hasTrained()) || v.hasUnsavedSteps() {
		return decision{}
	}

	// The ledger has only the beginning and the end of a long message.
	last := crashes[len(crashes)-1]
	if m := v.machines.named(last.Machine); m != nil && m.heartbeat.ErrorCode == last.Code {
		last.Error = cmp.Or(v.machineError(m), last.Error)
	}

	machines := wire.Shorten(strings.Join(slices.Sorted(maps.Keys(repeats)), ", "), maxDetailSize)
	d := v.fail(fmt.Errorf("the job has crashed %d times without progress, on %s: %w",
		len(crashes), machines, errcode.New(last.Code, last.Error)))

	// Only wrong results on as many machines show that these are the job's fault, and lift their quarantine.
	for _, s := range v.crashes() {
		isExplained := len(quarantined) >= crashBudget && ledger.HasStrike(crashes, s.ID)
		if !s.Quarantines() || isExplained {
			d.entry.Withdrawn = append(d.entry.Withdrawn, s.ID)
		}
	}
	return d
}

// crashes returns the strikes that this submission may have caused, the oldest first.
func (v *view) crashes() (all []ledger.Strike) {
	for _, machine := range slices.Sorted(maps.Keys(v.strikes)) {
		for _, s := range v.strikes[machine] {
			if s.Submission == v.job.Submission && causeOf(s.Code) != causeInfrastructure {
				all = append(all, s)
			}
		}
	}

	slices.SortStableFunc(all, func(a, b ledger.Strike) int { return a.Clock.Compare(b.Clock) })
	return all
}

// crashesSinceProgress returns the crashes since the job last got further than at any earlier crash, without those before its
// checkpoint. Repeating lost steps is no progress.
func (v *view) crashesSinceProgress() (recent []ledger.Strike) {
	// Wrong results are noticed only at a node's next test batch, so a later step does not show that the job has got past them.
	isPassed := func(s ledger.Strike) bool { return !s.Quarantines() }

	furthest := uint64(0)
	for _, s := range v.crashes() {
		if s.Step > furthest {
			furthest = s.Step
			recent = slices.DeleteFunc(recent, isPassed)
		}
		if s.Step >= v.job.SavedStep() {
			recent = append(recent, s)
		}
	}

	if v.step() > furthest {
		return nil
	}
	return recent
}

// repeatedCrashes counts each machine's crashes after its first, and omits the machines without any. A quarantined machine gets no
// second try, so its first crash counts.
func (v *view) repeatedCrashes(crashes []ledger.Strike) (repeats map[string]int, quarantined map[string]bool) {
	repeats, quarantined = map[string]int{}, map[string]bool{}
	hasCrashed := map[string]bool{}

	for _, s := range crashes {
		// A node whose devices are left out cannot start. That only repeats the earlier crashes, if these still count.
		leftOut, _ := v.leftOut(s.Node)
		if s.Code == errcode.DeviceSetup && len(leftOut) > 0 && repeats[s.Machine] == 0 {
			continue
		}

		if s.Quarantines() {
			quarantined[s.Machine] = true
		}
		if hasCrashed[s.Machine] || s.Quarantines() {
			repeats[s.Machine]++
		}
		hasCrashed[s.Machine] = true
	}
	return repeats, quarantined
}

// otherMachines reports whether the machines without repeated crashes could run the job, and whether one of them has a node for it.
// They include those that are busy, or silent for a moment, but not those that cannot start the job for a reason of their own.
func (v *view) otherMachines(repeats map[string]int) (canRun, isTrying bool) {
	pool := v.pool()

	nodes := 0
	for _, m := range v.fittingMachines() {
		_, err := v.failedStartsOf(m)
		code := errcode.Of(err)
		mayRecover := isOutage(code) && v.awaitsRepairs()
		isBroken := err != nil && (m.isOpening() || (causeOf(code) == causeInfrastructure && !mayRecover))
		isInPool := pool == "" || m.isOpening() || schedule.Pool(m.heartbeat.Offer.Kind) == pool

		if repeats[m.name] == 0 && m.isPresent(v.now) && isInPool && !isBroken {
			nodes += m.nodeCount()
		}
	}

	isTrying = slices.ContainsFunc(v.nodes, func(n *nodeState) bool { return v.trains(n) && repeats[n.machine()] == 0 })
	return nodes >= v.needs().MinNodes, isTrying
}

// hasLostHealthyMachine reports whether the job has trained on a machine without repeated crashes that has since gone.
func (v *view) hasLostHealthyMachine(repeats map[string]int) bool {
	trained := slices.Clone(v.job.Former)
	for _, m := range v.job.Roster.Members {
		trained = append(trained, m.ID)
	}

	return v.hasTrained() && slices.ContainsFunc(trained, func(id job.NodeID) bool {
		name := wire.MachineOf(id.Name())
		m := v.machines.named(name)
		return repeats[name] == 0 && (m == nil || !m.isPresent(v.now))
	})
}

// hasTrained reports whether this submission has had a roster.
func (v *view) hasTrained() bool { return len(v.job.History) > 0 }

// hasUnsavedSteps reports whether a healthy member has steps that the end of the job would lose.
func (v *view) hasUnsavedSteps() bool {
	return slices.ContainsFunc(v.members(), func(n *nodeState) bool { return v.trains(n) && n.heartbeat.Step > v.memory.savedStep })
}
