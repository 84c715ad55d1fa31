package leader

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"carillon/cluster/ledger"
	"carillon/internal/cluster/schedule"
	"carillon/internal/errcode"
	"carillon/job"
	"carillon/train/roster"
)

// This file chooses the machines of a new job (cluster/PROTOCOL.md#a-job-takes-the-best-kind-of-machine). Its rules are
// pure, like those in decide.go.

// kindWait is how long a new job waits for a node of the best kind of machine, while one of another kind is ready.
const kindWait = 5 * time.Minute

// offer is what some machines or nodes have together.
type offer struct{ devices, cores, count int }

func (o offer) plus(devices, cores int) offer {
	return offer{devices: o.devices + devices, cores: o.cores + cores, count: o.count + 1}
}

// bestKind returns the kind of the machines that have most to offer.
func bestKind(machines machineTable) string {
	offers := map[string]offer{}
	for _, m := range machines {
		o := m.heartbeat.Offer
		if m.isOpening() { // It may have a GPU.
			o.Accelerators = 1
		}
		offers[o.Kind] = offers[o.Kind].plus(o.Accelerators, o.Cores)
	}
	return largest(offers)
}

// bestOf groups nodes by a key, and returns the key of the group that has most to offer.
func bestOf(nodes []*nodeState, key func(*nodeState) string) string {
	offers := map[string]offer{}
	for _, n := range nodes {
		offers[key(n)] = offers[key(n)].plus(int(n.heartbeat.DeviceCount), 0)
	}
	return largest(offers)
}

// largest returns the key of the offer with the most GPUs or TPU chips, or else the most cores.
func largest(offers map[string]offer) (best string) {
	for i, name := range slices.Sorted(maps.Keys(offers)) {
		a := offers[name]
		b := offers[best]
		if i == 0 || cmp.Or(cmp.Compare(a.devices, b.devices), cmp.Compare(a.cores, b.cores), cmp.Compare(a.count, b.count)) > 0 {
			best = name
		}
	}
	return best
}

func kindOf(n *nodeState) string        { return n.heartbeat.Kind }
func poolOf(n *nodeState) string        { return schedule.Pool(n.heartbeat.Kind) }
func fingerprintOf(n *nodeState) string { return n.heartbeat.Fingerprint }

// fittingMachines returns the machines that are not quarantined, and that the job fits, as far as that is known.
func (v *view) fittingMachines() machineTable {
	needs := v.needs()
	if !v.spec.Mixed {
		needs.Pool = schedule.Pool(v.job.Fingerprint.Kind)
	}

	return v.machines.where(func(m *machineState) bool {
		fits := m.isOpening() || needs.Fits(m.hardware())
		return fits && !healthOf(v.strikes, m).isQuarantined
	})
}

// eligibleMachines returns the fitting machines that are alive, and stay.
func (v *view) eligibleMachines() machineTable {
	return v.fittingMachines().where(func(m *machineState) bool { return m.isPresent(v.now) && m.alive(v.now, v.heartbeatTimeout) })
}

// workingMachines returns the fitting machines that have not failed to start the job, also if they are silent at the moment. If
// some pools have min_nodes, it returns only theirs.
func (v *view) workingMachines() machineTable {
	working := v.fittingMachines().where(func(m *machineState) bool {
		count, err := v.failedStartsOf(m)
		awaitsRepair := v.permanent && causeOf(errcode.Of(err)) != causeJob // A full disk must not change the job's bits.
		hasFailed := (count >= maxFailedStarts && !awaitsRepair) || (count > 0 && m.isOpening())
		return !hasFailed && m.isPresent(v.now)
	})

	nodes := map[string]int{}
	for _, m := range working {
		nodes[schedule.Pool(m.heartbeat.Offer.Kind)] += m.hardware().Nodes
	}

	enough := working.where(func(m *machineState) bool {
		return m.isOpening() || nodes[schedule.Pool(m.heartbeat.Offer.Kind)] >= v.spec.MinNodes
	})
	if len(enough) > 0 {
		return enough
	}
	return working
}

// fitsRecipe reports whether a kind of machine, which may be unknown, may run the job.
func (v *view) fitsRecipe(kind string) bool {
	return kind == "" || job.AcceptsDeviceKind(v.spec.DeviceKind, kind)
}

// setFingerprint records the backend fingerprint that all nodes of the job must match, unless the job's checkpoint has
// one. If more nodes may come, it does so only when the first roster can start.
func setFingerprint(v *view) decision {
	if v.job.Fingerprint.Hash != "" || v.job.Incarnation == 0 || v.spec.Lanes == 0 {
		return decision{}
	}
	ready, waiting := v.readyOfBestKind()
	if len(ready) == 0 {
		return decision{entry: nil, reason: waiting}
	}
	p := v.policy()
	p.Fingerprint = bestOf(ready, fingerprintOf)
	if v.canGetNodes && !v.spec.Mixed {
		if next, why := roster.Next(v.now, v.job.Roster, v.rosterHeartbeats(v.accepted()), p); next.Number == v.job.Roster.Number {
			return decision{entry: nil, reason: why}
		}
	}
	hb := &ready[slices.IndexFunc(ready, func(n *nodeState) bool { return fingerprintOf(n) == p.Fingerprint })].heartbeat
	f := &ledger.Fingerprint{Hash: hb.Fingerprint, Node: hb.ID, Host: hb.Host, Kind: hb.Kind}
	reason := fmt.Sprintf("the job takes nodes like %s, with backend fingerprint %.16s", f.Node, f.Hash)
	return decision{entry: &ledger.Entry{Fingerprint: f}, reason: reason}
}

// recordKind adds the kind of device to a fingerprint that is from a checkpoint.
func recordKind(v *view) decision {
	f := v.job.Fingerprint
	if f.Kind != "" || f.Hash == "" {
		return decision{}
	}
	for _, n := range v.members() {
		if f.Kind = kindOf(n); f.Kind != "" && fingerprintOf(n) == f.Hash {
			return decision{entry: &ledger.Entry{Fingerprint: &f}, reason: "the job trains on " + f.Kind}
		}
	}
	return decision{}
}

// readyOfBestKind returns the ready nodes of the kind of machine that has most to offer. If there are none, it may say what
// the job waits for.
func (v *view) readyOfBestKind() (ready []*nodeState, waiting string) {
	ready = slices.DeleteFunc(v.accepted(), func(n *nodeState) bool {
		hb := &n.heartbeat
		return !hb.Ready || hb.Fingerprint == "" || hb.Error != "" || !v.alive(n)
	})
	if len(ready) == 0 {
		return nil, ""
	}
	working := v.workingMachines()
	best := bestKind(working)
	isBest := func(n *nodeState) bool { return poolOf(n) == schedule.Pool(best) }
	if !slices.ContainsFunc(ready, isBest) {
		if len(working) > 0 && !v.spec.Mixed && v.now.Sub(slices.MinFunc(ready, readyFirst).readySince) < kindWait {
			return nil, fmt.Sprintf("the machines with the most GPUs or cores (%s) are not ready yet", cmp.Or(best, "of unknown kind"))
		}
		best = bestOf(ready, kindOf)
	}
	return slices.DeleteFunc(ready, func(n *nodeState) bool { return !isBest(n) }), ""
}

func readyFirst(a, b *nodeState) int { return a.readySince.Compare(b.readySince) }
