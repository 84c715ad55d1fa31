package leader

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"carillon/cluster/ledger"
	"carillon/cluster/schedule"
	"carillon/internal/errcode"
	"carillon/job"
	"carillon/train/roster"
)

// This file chooses the kind of machine, such as a GPU model, on which a new job trains
// (cluster/PROTOCOL.md#a-job-takes-the-best-kind-of-machine). Kinds that compute bitwise equal results form a pool: all
// CPUs do, for example. The functions here are pure (see decide.go).

// kindWait is how long a new job waits for a node of the best kind of machine, while one of another kind is ready.
const kindWait = 5 * time.Minute

// offer is the total capacity of some machines or nodes.
type offer struct{ devices, cores, count int }

func (o offer) plus(devices, cores int) offer {
	return offer{devices: o.devices + devices, cores: o.cores + cores, count: o.count + 1}
}

func (o offer) compare(other offer) int {
	return cmp.Or(cmp.Compare(o.devices, other.devices), cmp.Compare(o.cores, other.cores), cmp.Compare(o.count, other.count))
}

// bestKind returns the kind of machine with the largest total capacity.
func bestKind(machines machineTable) string {
	offers := map[string]offer{}
	for _, m := range machines {
		o := m.heartbeat.Offer
		if m.isOpening() { // The machine may turn out to have a GPU.
			o.Accelerators = 1
		}
		offers[o.Kind] = offers[o.Kind].plus(o.Accelerators, o.Cores)
	}
	return largest(offers)
}

// bestOf groups the nodes by key(node), such as their kind, and returns the key of the group with the most capacity.
func bestOf(nodes []*nodeState, key func(*nodeState) string) string {
	offers := map[string]offer{}
	for _, n := range nodes {
		offers[key(n)] = offers[key(n)].plus(int(n.heartbeat.DeviceCount), 0)
	}
	return largest(offers)
}

// largest returns the key of the offer with the most GPUs or TPU chips. Cores break a tie, and then the count.
func largest(offers map[string]offer) string {
	if len(offers) == 0 {
		return ""
	}

	keys := slices.Sorted(maps.Keys(offers)) // Of equal offers, MaxFunc returns the first.
	return slices.MaxFunc(keys, func(a, b string) int { return offers[a].compare(offers[b]) })
}

func kindOf(n *nodeState) string        { return n.heartbeat.Kind }
func poolOf(n *nodeState) string        { return schedule.Pool(n.heartbeat.Kind) }
func fingerprintOf(n *nodeState) string { return n.heartbeat.Fingerprint }

// fittingMachines returns the machines that fit the job and are not quarantined. A machine whose kind is not
// known yet is assumed to fit.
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

// eligibleMachines returns the fitting machines that are alive and not leaving.
func (v *view) eligibleMachines() machineTable {
	return v.fittingMachines().where(func(m *machineState) bool { return m.isPresent(v.now) && m.alive(v.now) })
}

// workingMachines returns the machines that count when a job's pool is chosen: those that fit the job and have not
// failed to start it, even if they are silent at the moment. Pools with fewer than min_nodes nodes are left out,
// unless all pools are that small.
func (v *view) workingMachines() machineTable {
	working := v.fittingMachines().where(func(m *machineState) bool {
		failures, err := v.failedStartsOf(m)
		// In a permanent cluster, a machine with a repairable fault, such as a full disk, still counts. Otherwise a
		// temporary fault could move the job to a different pool, where it would produce different weights.
		awaitsRepair := v.permanent && causeOf(errcode.Of(err)) != causeJob
		neverStarts := keepsFailing(failures) && !awaitsRepair
		cannotOpenDevices := failures > 0 && m.isOpening()
		return !neverStarts && !cannotOpenDevices && m.isPresent(v.now)
	})

	nodesInPool := map[string]int{}
	for _, m := range working {
		nodesInPool[schedule.Pool(m.heartbeat.Offer.Kind)] += m.hardware().Nodes
	}

	inLargePools := working.where(func(m *machineState) bool {
		return m.isOpening() || nodesInPool[schedule.Pool(m.heartbeat.Offer.Kind)] >= v.spec.MinNodes
	})
	if len(inLargePools) > 0 {
		return inLargePools
	}
	return working
}

// fitsRecipe reports whether the recipe accepts a kind of machine. A kind that is not known yet ("") is accepted.
func (v *view) fitsRecipe(kind string) bool {
	return kind == "" || job.AcceptsDeviceKind(v.spec.DeviceKind, kind)
}

// setFingerprint chooses the backend fingerprint that all nodes of a new job must match: the one with the most
// capacity among the ready nodes. A resumed job already has the fingerprint of its checkpoint. In a cluster, the
// choice waits until the first roster can start, so that the first node to be ready does not decide alone.
func setFingerprint(v *view) decision {
	if v.job.Fingerprint.Hash != "" || v.job.Incarnation == 0 || v.spec.Lanes == 0 {
		return decision{}
	}

	ready, waiting := v.readyOfBestKind()
	if len(ready) == 0 {
		return decision{reason: waiting}
	}

	best := bestOf(ready, fingerprintOf)
	if v.canGetNodes && !v.spec.Mixed {
		// Wait until a roster could start with this fingerprint.
		policy := v.policy()
		policy.Fingerprint = best
		next, why := roster.Next(v.now, v.job.Roster, v.rosterHeartbeats(v.accepted()), policy)
		if next.Number == v.job.Roster.Number {
			return decision{reason: why}
		}
	}

	i := slices.IndexFunc(ready, func(n *nodeState) bool { return fingerprintOf(n) == best })
	hb := &ready[i].heartbeat
	f := &ledger.Fingerprint{Hash: hb.Fingerprint, Node: hb.ID, Host: hb.Host, Kind: hb.Kind, DeviceSettings: hb.DeviceSettings}
	reason := fmt.Sprintf("the job takes nodes like %s, with backend fingerprint %.16s", f.Node, f.Hash)
	return decision{entry: &ledger.Entry{Fingerprint: f}, reason: reason}
}

// recordKind records which kind of device a resumed job trains on. A checkpoint stores only the fingerprint's hash, so
// the kind is taken from a member with that hash.
func recordKind(v *view) decision {
	f := v.job.Fingerprint
	if f.Kind != "" || f.Hash == "" {
		return decision{}
	}

	for _, n := range v.members() {
		if kindOf(n) != "" && fingerprintOf(n) == f.Hash {
			f.Kind = kindOf(n)
			f.DeviceSettings = n.heartbeat.DeviceSettings
			return decision{entry: &ledger.Entry{Fingerprint: &f}, reason: "the job trains on " + f.Kind}
		}
	}
	return decision{}
}

// readyOfBestKind returns the ready nodes of the best kind of machine. If only nodes of other kinds are ready, it
// returns a reason to wait. After kindWait it settles for the best of those.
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
	if ofBestKind := inPoolOf(best, ready); len(ofBestKind) > 0 {
		return ofBestKind, ""
	}

	waited := v.now.Sub(slices.MinFunc(ready, readyFirst).readySince)
	if len(working) > 0 && !v.spec.Mixed && waited < kindWait {
		return nil, fmt.Sprintf("the machines with the most GPUs or cores (%s) are not ready yet", cmp.Or(best, "of unknown kind"))
	}

	bestReady := bestOf(ready, kindOf)
	return inPoolOf(bestReady, ready), ""
}

// inPoolOf returns the nodes that are in the same pool as a kind of machine.
func inPoolOf(kind string, nodes []*nodeState) []*nodeState {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *nodeState) bool { return poolOf(n) != schedule.Pool(kind) })
}

func readyFirst(a, b *nodeState) int { return a.readySince.Compare(b.readySince) }
