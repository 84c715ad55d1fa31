package sim

import (
	"cmp"
	"slices"
	"time"

	"carillon/cluster/ledger"
	"carillon/internal/cluster/schedule"
	"carillon/job"
)

// This file has the judge's rules for sharing machines. They read what the machines do, not what the leader has assigned.

const (
	maxIdle     = 20 * time.Second
	maxStarving = schedule.MaxWait + 5*time.Minute
)

// shares is what the judge has measured, in seconds.
type shares struct {
	machines, idle int            // idle: while a job could have used the machine
	devices        map[string]int // by owner
}

// sawNodeStart fails the test if a machine still has a node of another job.
func (j *judge) sawNodeStart(m *machine, of job.ID) {
	if n := m.node(); n != nil && n.job != of {
		j.w.errorf("%s is in two jobs: %s and %s", m.name, n.job, of)
	}
}

// watchShares fails the test if machines are idle that a job could use, or if an owner gets no machine.
func (j *judge) watchShares() {
	specs := specCache{}
	idleFor := time.Duration(0)
	starvedFor := map[string]time.Duration{}
	for w := j.w; sleep(w.ctx, time.Second) && !w.t.Failed(); {
		working, all := w.machinesBySubmission()
		jobs := slices.DeleteFunc(w.cluster.ledger().OpenJobs(), func(of *ledger.Job) bool {
			spec := specs.of(of)
			return of.Scheduling.Held || of.Stop != nil || spec.MinNodes > all || spec.DeviceKind != "" || of.Scheduling.Memory.Host > 0 ||
				cmp.Or(of.Fingerprint.Hash, usualBackend) != usualBackend
		})
		usable := 0
		starved := map[string]time.Duration{}
		devices := map[string]int{}
		for _, of := range jobs {
			usable += couldUse(specs.of(of), working[of.Submission], working[""])
			devices[of.Owner] += devicesOf(working[of.Submission])
			if !slices.ContainsFunc(jobs, func(other *ledger.Job) bool { return other.Scheduling.Priority > of.Scheduling.Priority }) {
				starved[of.Owner] = starvedFor[of.Owner] + time.Second
			}
		}
		j.addShares(all, min(usable, len(working[""])), devices)
		idleFor += time.Second
		if usable == 0 || !w.bucket.isWell() || w.isMoving() {
			idleFor = 0
		}
		if idleFor > maxIdle {
			w.errorf("%s is idle, although a job could use it%s", working[""][0].name, w.dump())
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

func (j *judge) addShares(machines, idle int, devices map[string]int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.shares.machines += machines
	j.shares.idle += idle
	for owner, n := range devices {
		j.shares.devices[owner] += n
	}
}

// machinesBySubmission returns the usual machines that the leader hears, the idle ones under "", and their number.
func (w *world) machinesBySubmission() (working map[string][]*machine, all int) {
	working, c := map[string][]*machine{}, w.cluster.leading()
	for _, m := range w.liveMachines() {
		hb := m.control.lastOfMachine.Load()
		if c != nil && hb.Offer.Kind == usualKind && !w.isQuarantined(m.name) && w.net.Reach(m.process, c.Process) {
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
	rounds := func(more int) int {
		devices := devicesOf(has) + devicesOf(idle[:more])
		if len(has)+more < max(1, spec.MinNodes) {
			return spec.Lanes + 1
		}
		return (spec.Lanes + devices - 1) / devices
	}
	for more := 1; more <= min(len(idle), cmp.Or(spec.MaxNodes, spec.Lanes)-len(has)); more++ {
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
