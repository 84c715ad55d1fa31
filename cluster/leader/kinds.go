package leader

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"carillon/cluster/ledger"
	"carillon/cluster/schedule"
	"carillon/job"
	"carillon/train/roster"
)

// This file chooses the machines of a new job (docs/internals/protocol.md#a-job-takes-the-best-kind-of-machine). Its rules are
// pure, like those in decide.go.

// kindWait is how long a new job waits for a node of the best kind of machine, while one of another kind is ready.
const kindWait = 5 * time.Minute

// offer is what some machines or nodes have together.
type offer struct{ devices, cores, count int }

// bestOf groups nodes or machines by a key, and returns the key of the group that has most to offer: the most GPUs or TPU
// chips, or else the most cores.
func bestOf(all []*nodeState, key func(*nodeState) string) (best string) {
	offers := map[string]offer{}
	for _, n := range all {
		hb, o := &n.heartbeat, offers[key(n)]
		devices := int(hb.DeviceCount)
		if n.isOpening() { // it may have a GPU
			devices = 1
		}
		offers[key(n)] = offer{o.devices + devices, o.cores + hb.Cores, o.count + 1}
	}
	for i, name := range slices.Sorted(maps.Keys(offers)) {
		a, b := offers[name], offers[best]
		if i == 0 || cmp.Or(cmp.Compare(a.devices, b.devices), cmp.Compare(a.cores, b.cores), cmp.Compare(a.count, b.count)) > 0 {
			best = name
		}
	}
	return best
}

func kindOf(n *nodeState) string        { return n.heartbeat.Kind }
func poolOf(n *nodeState) string        { return schedule.Pool(n.heartbeat.Kind) }
func fingerprintOf(n *nodeState) string { return n.heartbeat.Fingerprint }

// isOpening reports whether a machine does not know its kind yet.
func (n *nodeState) isOpening() bool { return n.heartbeat.Job == "" && n.heartbeat.Kind == "" }

// eligibleMachines returns the live machines of this version that stay, and that the job fits, as far as that is known.
func (v *view) eligibleMachines() []*nodeState {
	needs := v.needs()
	if !v.spec.Mixed && !v.dedicated {
		needs.Pool = schedule.Pool(v.job.Fingerprint.Kind)
	}
	return slices.DeleteFunc(slices.Clone(v.machines), func(m *nodeState) bool {
		return !m.isAvailable(v.now, v.heartbeatTimeout) || !m.isOpening() && !needs.Fits(m.hardware())
	})
}

// workingMachines returns the eligible machines that have not failed to start the job. If some pools have min_nodes, it returns
// only theirs.
func (v *view) workingMachines() []*nodeState {
	working := slices.DeleteFunc(v.eligibleMachines(), func(m *nodeState) bool {
		count, _ := v.failedStartsOf(m)
		return count >= maxFailedStarts || count > 0 && (v.dedicated || m.isOpening())
	})
	nodes := map[string]int{}
	for _, m := range working {
		nodes[poolOf(m)] += m.hardware().Nodes
	}
	isTooFew := func(m *nodeState) bool { return !m.isOpening() && nodes[poolOf(m)] < v.spec.MinNodes }
	if enough := slices.DeleteFunc(slices.Clone(working), isTooFew); len(enough) > 0 {
		return enough
	}
	return working
}

// fitsRecipe reports whether a kind of machine, which may be unknown, may run the job.
func (v *view) fitsRecipe(kind string) bool {
	return kind == "" || job.AcceptsDeviceKind(v.spec.DeviceKind, kind)
}

// setFingerprint records the backend fingerprint that all nodes of the job must match, unless the job's checkpoint has
// one. In a cluster it does so only when the first roster can start, because more nodes may come until then.
func setFingerprint(v *view) decision {
	if v.job.Fingerprint.Hash != "" || v.job.Incarnation == 0 || v.spec.Lanes == 0 {
		return decision{}
	}
	ready, waiting := v.readyOfBestKind()
	if len(ready) == 0 {
		return decision{nil, waiting}
	}
	p := v.policy()
	p.Fingerprint = bestOf(ready, fingerprintOf)
	if v.inCluster && !v.spec.Mixed {
		if next, why := roster.Next(v.now, v.job.Roster, v.rosterHeartbeats(v.accepted()), p); next.Number == v.job.Roster.Number {
			return decision{nil, why}
		}
	}
	hb := &ready[slices.IndexFunc(ready, func(n *nodeState) bool { return fingerprintOf(n) == p.Fingerprint })].heartbeat
	f := &ledger.Fingerprint{Hash: hb.Fingerprint, Node: hb.ID, Host: hb.Host, Kind: hb.Kind}
	reason := fmt.Sprintf("the job takes nodes like %s, with backend fingerprint %.16s", f.Node, f.Hash)
	return decision{&ledger.Entry{Fingerprint: f}, reason}
}

// recordKind adds the kind of device to a fingerprint that is from a checkpoint.
func recordKind(v *view) decision {
	f := v.job.Fingerprint
	if f.Kind != "" || f.Hash == "" {
		return decision{}
	}
	for _, n := range v.members() {
		if f.Kind = kindOf(n); f.Kind != "" && fingerprintOf(n) == f.Hash {
			return decision{&ledger.Entry{Fingerprint: &f}, "the job trains on " + f.Kind}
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
	best := bestOf(working, kindOf)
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
