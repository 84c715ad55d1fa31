package sim

import (
	"cmp"
	"slices"
	"time"

	"carillon/cluster/ledger"
	"carillon/job"
	"carillon/train/roster"
)

const (
	// maxPause is how long a job may make no step, beyond the time of two steps and evaluations on
	// its slowest machine, while enough healthy nodes reach each other.
	maxPause = 30 * time.Second
	// maxJoinTime is how long a healthy node may stay out of the roster without a reason, beyond
	// the same time.
	maxJoinTime = time.Minute
)

// watchProgress fails the test if the current job stands still or a node stays out, although
// nothing hinders them.
func (j *judge) watchProgress() {
	idleSince, outSince, slowest := time.Now(), map[*nodeProcess]time.Time{}, time.Duration(0)
	for w := j.w; sleep(w.ctx, time.Second) && !w.t.Failed(); {
		now, current := time.Now(), w.cluster.current()
		nodes, spec := w.healthyNodes(current)
		for _, n := range w.liveNodes() {
			slowest = max(slowest, 2*n.machine.batchTime()*time.Duration(spec.Lanes+validationBatches))
		}
		j.locked(func() { idleSince = later(idleSince, j.progressAt) })
		isHung := slices.ContainsFunc(w.liveNodes(), (*nodeProcess).isHung) // TestHungDevice limits that time
		if len(nodes) == 0 || isHung || !w.canTrain(current, spec, nodes) {
			idleSince = now
		}
		if now.Sub(idleSince) > maxPause+slowest {
			w.errorf("no step for %v, although enough nodes reach each other%s", now.Sub(idleSince), w.dump())
		}
		out := map[*nodeProcess]time.Time{}
		for _, n := range nodes {
			if isHung || !w.canJoin(n, current, spec) {
				continue
			}
			if out[n] = cmp.Or(outSince[n], now); now.Sub(out[n]) > maxJoinTime+slowest {
				w.errorf("%s has not joined for %v%s", n.ID, now.Sub(out[n]), w.dump())
			}
		}
		outSince = out
		if len(out) == 0 && now.Sub(idleSince) <= time.Second && len(nodes) == 0 {
			slowest = 0
		}
	}
}

func (n *nodeProcess) isHung() bool { return n.fault.Load() == hangs || n.fault.Load() == hostHangs }

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// healthyNodes returns the ready nodes of a running job that stay, and that the leader hears. j may be nil.
func (w *world) healthyNodes(j *ledger.Job) (nodes []*nodeProcess, spec job.Spec) {
	c := w.cluster.leading()
	if c == nil || j == nil || j.Stop != nil || j.Incarnation == 0 {
		return nil, spec
	}
	return slices.DeleteFunc(w.liveNodes(), func(n *nodeProcess) bool {
		hb := n.lastHeartbeat()
		return hb.Job != j.ID || !hb.Ready || hb.Leaving || hb.Error != "" || n.machine.expired.Load() ||
			hb.Fingerprint != j.Fingerprint.Hash || !w.net.Reach(n.Process, c.Process)
	}), w.judge.specs.of(j)
}

// canTrain reports whether enough of the nodes reach each other, and need not wait for the store.
func (w *world) canTrain(j *ledger.Job, spec job.Spec, nodes []*nodeProcess) bool {
	members := w.members()
	if !w.bucket.isWell() &&
		(len(members) == 0 || spec.LoadBestModelAtEnd || w.step() == j.Info.Steps || w.large && w.bucket.down.Load() == 0) {
		return false
	}
	return w.hasGroup(nil, nodes, max(1, spec.MinNodes))
}

// canJoin reports whether there is room for a node, and it reaches all members.
func (w *world) canJoin(n *nodeProcess, j *ledger.Job, spec job.Spec) bool {
	members, hb := w.members(), n.lastHeartbeat()
	return !j.Roster.Has(n.ID) && len(members) > 0 && len(j.Roster.Members) < cmp.Or(spec.MaxNodes, spec.Lanes) &&
		w.step() < j.Info.Steps &&
		w.hasGroup([]*nodeProcess{n}, members, 1+len(members)) && w.bucket.isWell() &&
		roster.KeptOut(time.Now(), j.Roster, roster.Heartbeat{ID: n.ID, Name: hb.Name}) == ""
}

// hasGroup reports whether n nodes reach each other: those of group, and some of the others.
func (w *world) hasGroup(group, others []*nodeProcess, n int) bool {
	if len(group) == n {
		return true
	}
	for i, o := range others {
		apart := slices.ContainsFunc(group, func(m *nodeProcess) bool { return !w.net.Reach(m.Process, o.Process) })
		if !apart && w.hasGroup(append(slices.Clone(group), o), others[i+1:], n) {
			return true
		}
	}
	return false
}

// specCache keeps the recipe that was decoded last.
type specCache struct {
	raw  string
	spec job.Spec
}

func (c *specCache) of(j *ledger.Job) job.Spec {
	if c.raw != string(j.Info.Spec) {
		c.raw = string(j.Info.Spec)
		c.spec, _ = job.DecodeSpec(j.Info.Spec) // the leader has checked it
	}
	return c.spec
}
