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
	// maxPause is how long a job may make no step while enough healthy nodes reach each other. The judge adds
	// progress.slowest to it. It counts from the newest fault of the network, because finding a broken link takes two timeouts.
	maxPause = 30 * time.Second

	// maxJoinTime is how long a healthy node may stay out of the roster without a reason. The judge adds
	// progress.slowest to it.
	maxJoinTime = time.Minute
)

// monitorProgress fails the test if a job stalls, or a node stays out of the roster, without a cause.
func (j *judge) monitorProgress() {
	all := map[string]*progress{}
	for sleep(j.w.ctx, time.Second) && !j.w.t.Failed() {
		for _, open := range j.w.cluster.ledger().OpenJobs() {
			if all[open.Submission] == nil {
				all[open.Submission] = &progress{}
			}
			j.checkProgress(all[open.Submission], open)
		}
	}
}

// progress is what the judge remembers of a job.
type progress struct {
	idleSince time.Time                  // start of the current unexplained stall
	outSince  map[*nodeProcess]time.Time // since when each node could have joined
	slowest   time.Duration              // time of two steps and evaluations on the slowest machine
}

func (j *judge) checkProgress(p *progress, current *ledger.Job) {
	w := j.w
	now := time.Now()
	nodes, spec := w.healthyNodes(current)
	for _, n := range w.liveNodes() {
		p.slowest = max(p.slowest, 2*n.machine.batchTime()*time.Duration(spec.Lanes+validationBatches))
	}

	// A hung node excuses any delay here. TestHungDevice limits that delay.
	isHung := slices.ContainsFunc(w.liveNodes(), (*nodeProcess).isHung)

	j.locked(func() { p.idleSince = later(p.idleSince, later(j.progressAt[current.ID], j.linkBrokeAt)) })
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

		out[n] = cmp.Or(p.outSince[n], now)
		if now.Sub(out[n]) > maxJoinTime+p.slowest {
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

// healthyNodes returns the nodes of a running job that are able to train and reach the leader, and the job's
// spec. j may be nil.
func (w *world) healthyNodes(j *ledger.Job) (nodes []*nodeProcess, spec job.Spec) {
	c := w.cluster.leading()
	isRunning := j != nil && j.Stop == nil && j.Incarnation != 0
	if c == nil || !isRunning {
		return nil, spec
	}

	for _, n := range w.liveNodes() {
		hb := n.lastHeartbeat()
		fitsJob := hb.Job == j.ID && hb.Fingerprint == j.Fingerprint.Hash
		isHealthy := hb.Ready && !hb.Leaving && hb.Error == "" && !n.machine.expired.Load()
		if fitsJob && isHealthy && w.net.Reach(n.Process, c.Process) {
			nodes = append(nodes, n)
		}
	}
	return nodes, w.judge.specs.of(j)
}

// canTrain reports whether enough of the nodes reach each other, and need not wait for the store.
func (w *world) canTrain(j *ledger.Job, spec job.Spec, nodes []*nodeProcess) bool {
	if !w.bucket.isHealthy() && w.mayWaitForStore(j, spec) {
		return false
	}
	return w.hasClique(nil, nodes, max(1, spec.MinNodes))
}

// mayWaitForStore reports whether a fault of the store may hold up the job's next step.
func (w *world) mayWaitForStore(j *ledger.Job, spec job.Spec) bool {
	members := w.membersOf(j)
	step := highestStep(members)

	mustRollBack := slices.ContainsFunc(w.liveNodes(), func(n *nodeProcess) bool {
		return n.job == j.ID && n.lastHeartbeat().ErrorCode == errcode.WrongResults
	})
	mustLoad := step == 0 || step < j.SavedStep() // At step 0, a node looks for a checkpoint.
	mustSave := spec.TracksBest() || step == j.Info.Steps

	// A large state is stored in place, so the next update waits for the upload, unless the store is down.
	blocksUpdate := w.large && w.bucket.down.Load() == 0

	return mustRollBack || mustLoad || mustSave || blocksUpdate
}

// canJoin reports whether a node is outside the roster, and nothing prevents it from joining.
func (w *world) canJoin(n *nodeProcess, j *ledger.Job, spec job.Spec) bool {
	members := w.membersOf(j)
	isTraining := len(members) > 0 && highestStep(members) < j.Info.Steps
	hasRoom := len(j.Roster.Members) < cmp.Or(spec.MaxNodes, spec.Lanes)
	if j.Roster.Has(n.ID) || !isTraining || !hasRoom {
		return false
	}

	reachesMembers := w.hasClique([]*nodeProcess{n}, members, 1+len(members))
	keptOut := roster.KeptOut(time.Now(), j.Roster, roster.Heartbeat{ID: n.ID, Name: n.lastHeartbeat().Name})
	return reachesMembers && w.bucket.isHealthy() && keptOut == ""
}

// hasClique reports whether clique can be extended with some of the others to n nodes that all reach each other.
func (w *world) hasClique(clique, others []*nodeProcess, n int) bool {
	if len(clique) == n {
		return true
	}

	for i, o := range others {
		apart := slices.ContainsFunc(clique, func(m *nodeProcess) bool { return !w.net.Reach(m.Process, o.Process) })
		if !apart && w.hasClique(append(slices.Clone(clique), o), others[i+1:], n) {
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
		spec, _ = recipe.DecodeSpec(j.Info.Spec) // The leader has validated the spec.
		c[string(j.Info.Spec)] = spec
	}
	return spec
}
