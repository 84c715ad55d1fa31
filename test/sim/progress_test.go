package sim

import (
	"cmp"
	"slices"
	"time"

	"carillon/cluster/ledger"
	"carillon/internal/errcode"
	"carillon/job"
	"carillon/job/recipe"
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

// watchProgress fails the test if a job stands still or a node stays out, although
// nothing hinders them.
func (j *judge) watchProgress() {
	all := map[string]*progress{}
	for sleep(j.w.ctx, time.Second) && !j.w.t.Failed() {
		for _, of := range j.w.cluster.ledger().OpenJobs() {
			all[of.Submission] = cmp.Or(all[of.Submission], &progress{})
			j.checkProgress(all[of.Submission], of)
		}
	}
}

// progress is what the judge remembers of a job.
type progress struct {
	idleSince time.Time
	outSince  map[*nodeProcess]time.Time
	slowest   time.Duration
}

func (j *judge) checkProgress(p *progress, current *ledger.Job) {
	w, now := j.w, time.Now()
	nodes, spec := w.healthyNodes(current)
	for _, n := range w.liveNodes() {
		p.slowest = max(p.slowest, 2*n.machine.batchTime()*time.Duration(spec.Lanes+validationBatches))
	}
	j.locked(func() { p.idleSince = later(p.idleSince, j.progressAt[current.ID]) })
	isHung := slices.ContainsFunc(w.liveNodes(), (*nodeProcess).isHung) // TestHungDevice limits that time
	if len(nodes) == 0 || isHung || !w.canTrain(current, spec, nodes) {
		p.idleSince = now
	}
	if now.Sub(p.idleSince) > maxPause+p.slowest {
		w.errorf("no step for %v, although enough nodes reach each other%s", now.Sub(p.idleSince), w.dump())
	}
	out := map[*nodeProcess]time.Time{}
	for _, n := range nodes {
		if isHung || !w.canJoin(n, current, spec) {
			continue
		}
		if out[n] = cmp.Or(p.outSince[n], now); now.Sub(out[n]) > maxJoinTime+p.slowest {
			w.errorf("%s has not joined for %v%s", n.ID, now.Sub(out[n]), w.dump())
		}
	}
	p.outSince = out
	if len(out) == 0 && now.Sub(p.idleSince) <= time.Second && len(nodes) == 0 {
		p.slowest = 0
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
	members := w.membersOf(j)
	isWrong := func(n *nodeProcess) bool { return n.job == j.ID && n.lastHeartbeat().ErrorCode == errcode.WrongResults }
	if !w.bucket.isWell() && slices.ContainsFunc(w.liveNodes(), isWrong) { // The job must first go back in the store.
		return false
	}
	if !w.bucket.isWell() && highestStep(members) < j.SavedStep() { // Only the store has the state.
		return false
	}
	if !w.bucket.isWell() &&
		(len(members) == 0 || spec.LoadBestModelAtEnd || highestStep(members) == j.Info.Steps || w.large && w.bucket.down.Load() == 0) {
		return false
	}
	return w.hasGroup(nil, nodes, max(1, spec.MinNodes))
}

// canJoin reports whether there is room for a node, and it reaches all members.
func (w *world) canJoin(n *nodeProcess, j *ledger.Job, spec job.Spec) bool {
	members := w.membersOf(j)
	hb := n.lastHeartbeat()
	return !j.Roster.Has(n.ID) && len(members) > 0 && len(j.Roster.Members) < cmp.Or(spec.MaxNodes, spec.Lanes) &&
		highestStep(members) < j.Info.Steps &&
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

// specCache keeps decoded recipes.
type specCache map[string]job.Spec

func (c specCache) of(j *ledger.Job) job.Spec {
	spec, known := c[string(j.Info.Spec)]
	if !known {
		spec, _ = recipe.DecodeSpec(j.Info.Spec) // the leader has checked it
		c[string(j.Info.Spec)] = spec
	}
	return spec
}
