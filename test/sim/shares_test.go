package sim

import (
	"cmp"
	"slices"
	"time"

	"carillon/cluster/ledger"
	"carillon/cluster/schedule"
	"carillon/job"
)

// This file has the judge's rules for sharing machines. They read what the machines do, not what the leader has assigned.

const (
	// maxIdle is how long a machine may be idle while a job could use it.
	maxIdle = 20 * time.Second

	// maxStarving is how long the owner of a job with the highest priority may have no machine.
	maxStarving = schedule.MaxWait + 5*time.Minute
)

// shares is the use of the machines, as the judge has measured it.
type shares struct {
	machines int            // machine seconds in total
	idle     int            // machine seconds that were idle although a job could have used them
	devices  map[string]int // device seconds of each owner
}

// sawNodeStart fails the test if a machine still has a node of another job.
func (j *judge) sawNodeStart(m *machine, id job.ID) {
	if n := m.node(); n != nil && n.job != id {
		j.w.errorf("%s is in two jobs: %s and %s", m.name, n.job, id)
	}
}

// monitorShares fails the test if machines are idle that a job could use, or if an owner gets no machine.
func (j *judge) monitorShares() {
	w := j.w
	specs := specCache{}
	idleFor := time.Duration(0)
	starvedFor := map[string]time.Duration{}

	for sleep(w.ctx, time.Second) && !w.t.Failed() {
		working, all := w.machinesBySubmission()
		idle := working[""]
		jobs := slices.DeleteFunc(w.cluster.ledger().OpenJobs(), func(open *ledger.Job) bool {
			return !acceptsUsualMachines(open, specs.of(open), all)
		})

		usable := 0
		starved := map[string]time.Duration{}
		devices := map[string]int{}
		for _, open := range jobs {
			usable += couldUse(specs.of(open), working[open.Submission], idle)
			devices[open.Owner] += devicesOf(working[open.Submission])

			outranks := func(other *ledger.Job) bool { return other.Scheduling.Priority > open.Scheduling.Priority }
			if !slices.ContainsFunc(jobs, outranks) {
				starved[open.Owner] = starvedFor[open.Owner] + time.Second
			}
		}
		j.addShares(all, min(usable, len(idle)), devices)

		idleFor += time.Second
		if usable == 0 || !w.bucket.isHealthy() || w.isMoving() {
			idleFor = 0
		}
		if idleFor > maxIdle {
			w.errorf("%s is idle, although a job could use it%s", idle[0].name, w.dump())
		}

		for owner, d := range starved {
			if devices[owner] > 0 {
				delete(starved, owner)
			} else if d > maxStarving {
				w.errorf("%s has had no machine for %v", owner, d)
			}
		}
		starvedFor = starved
	}
}

// acceptsUsualMachines reports whether a job wants to run, and could do so on that many machines of the usual kind.
func acceptsUsualMachines(j *ledger.Job, spec job.Spec, machines int) bool {
	if j.Scheduling.Held || j.Stop != nil || spec.MinNodes > machines {
		return false
	}

	hasRequirements := spec.DeviceKind != "" || j.Scheduling.Memory.Host > 0
	hasOtherBackend := j.Fingerprint.Hash != "" && j.Fingerprint.Hash != usualBackend
	return !hasRequirements && !hasOtherBackend
}

func (j *judge) addShares(machines, idle int, devices map[string]int) {
	j.mu.Lock()
	defer j.mu.Unlock()

	j.shares.machines += machines
	j.shares.idle += idle
	for owner, n := range devices {
		j.shares.devices[owner] += n
	}
}

// machinesBySubmission returns the usable machines by the submission that they work for, and their number. Idle
// machines have the empty key.
func (w *world) machinesBySubmission() (working map[string][]*machine, all int) {
	working = map[string][]*machine{}
	c := w.cluster.leading()
	if c == nil {
		return working, 0
	}

	for _, m := range w.liveMachines() {
		hb := m.control.lastMachineHeartbeat.Load()
		isUsable := hb.Offer.Kind == usualKind && !w.isQuarantined(m.name) && w.net.Reach(m.process, c.Process)
		if isUsable {
			working[hb.Submission] = append(working[hb.Submission], m)
			all++
		}
	}
	return working, all
}

// isMoving reports whether a machine may be on its way to another job.
func (w *world) isMoving() bool {
	return slices.ContainsFunc(w.liveNodes(), func(n *nodeProcess) bool { return n.lastHeartbeat().Leaving || !n.IsRunning() })
}

// couldUse returns how many of the idle machines would start a job, or shorten its step.
func couldUse(spec job.Spec, has, idle []*machine) (n int) {
	// rounds returns the lanes per device with more machines. Below min_nodes, it exceeds every real value.
	rounds := func(more int) int {
		devices := devicesOf(has) + devicesOf(idle[:more])
		if len(has)+more < max(1, spec.MinNodes) {
			return spec.Lanes + 1
		}
		return (spec.Lanes + devices - 1) / devices
	}

	room := cmp.Or(spec.MaxNodes, spec.Lanes) - len(has)
	for more := 1; more <= min(len(idle), room); more++ {
		if rounds(more) < rounds(n) {
			n = more
		}
	}
	return n
}

func devicesOf(machines []*machine) (n int) {
	for _, m := range machines {
		n += max(1, m.devices)
	}
	return n
}
