package leader

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/internal/timeouts"
	"carillon/job"
)

// nodeState is what a coordinator knows of a node. It is immutable, because views read it without the lock. A change
// creates a new copy.
type nodeState struct {
	heartbeat    wire.NodeHeartbeat // the newest heartbeat
	lastSeen     time.Time          // when that heartbeat arrived
	readySince   time.Time
	failedSince  time.Time
	disconnected bool // The connection broke after lastSeen.
}

// alive reports whether a node is connected and has sent a heartbeat lately.
func (n *nodeState) alive(now time.Time) bool {
	return !n.disconnected && now.Sub(n.lastSeen) <= timeouts.Network
}

// machine returns the name of a node's machine.
func (n *nodeState) machine() string { return wire.MachineOf(n.heartbeat.Name) }

// nodeTable has the nodes that have sent heartbeats to this coordinator.
type nodeTable struct {
	byID    map[job.NodeID]*nodeState
	sorted  []*nodeState // the same nodes, sorted by id
	refused uint64       // total number of connections and messages that members have refused
}

func newNodeTable() nodeTable {
	return nodeTable{byID: map[job.NodeID]*nodeState{}}
}

// record stores a node's newest heartbeat, and returns the node's previous state. j is nil if the job is unknown.
func (t *nodeTable) record(now time.Time, j *ledger.Job, hb wire.NodeHeartbeat) (previous nodeState) {
	// The step metrics are buffered in jobState.records, and need not be stored twice. Keep just the first one, which
	// tells the leader that this node still has metrics to deliver.
	hb.Records = slices.Clone(hb.Records[:min(1, len(hb.Records))])
	hasTrained := j != nil && j.HasTrained(hb.ID)
	if !hasTrained {
		hb.Chunks = nil
		hb.Suspects = nil
	}

	hb.Unreachable = membersIn(j, hb.Unreachable)
	hb.UnreachableFrom = membersIn(j, hb.UnreachableFrom)
	hb.Suspects = membersIn(j, hb.Suspects)
	hb.Kind = wire.Shorten(hb.Kind, maxNameSize)
	hb.XLAFlags = wire.Shorten(hb.XLAFlags, 8*maxNameSize)
	hb.FlashFailure = wire.Shorten(hb.FlashFailure, 8*maxNameSize)
	hb.Placement = wire.Shorten(hb.Placement, 8*maxNameSize)
	hb.Host = wire.Shorten(hb.Host, maxNameSize)
	hb.State = wire.Shorten(hb.State, maxNameSize)

	previous, _ = t.lookup(nil, hb.ID)
	n := previous
	if hb.Ready && !previous.heartbeat.Ready {
		n.readySince = now
	}
	hadFailed := previous.heartbeat.Failed && previous.heartbeat.Roster == hb.Roster
	if hb.Failed && !hadFailed {
		n.failedSince = now
	}
	if hasTrained && hb.RefusedCount > previous.heartbeat.RefusedCount {
		t.refused += hb.RefusedCount - previous.heartbeat.RefusedCount
	}

	n.heartbeat = hb
	n.lastSeen = now
	n.disconnected = false
	t.put(&n)
	return previous
}

// put adds a node, or replaces its state.
func (t *nodeTable) put(n *nodeState) {
	t.byID[n.heartbeat.ID] = n

	i, found := slices.BinarySearchFunc(t.sorted, n, func(a, b *nodeState) int { return cmp.Compare(a.heartbeat.ID, b.heartbeat.ID) })
	if found {
		t.sorted[i] = n
	} else {
		t.sorted = slices.Insert(t.sorted, i, n)
	}
}

// membersIn returns the IDs that belong to members of the job's roster. The list is untrusted, so it is first
// truncated to the size of the roster. j may be nil.
func membersIn(j *ledger.Job, ids []job.NodeID) (members []job.NodeID) {
	if j == nil || len(ids) == 0 {
		return nil
	}

	isMember := memberSet(j)
	for _, id := range ids[:min(len(ids), len(j.Roster.Members))] {
		if isMember[id] {
			members = append(members, id)
		}
	}
	return members
}

func memberSet(j *ledger.Job) map[job.NodeID]bool {
	isMember := make(map[job.NodeID]bool, len(j.Roster.Members))
	for _, m := range j.Roster.Members {
		isMember[m.ID] = true
	}
	return isMember
}

// lookup returns a copy of a node's state. For a member of j's roster that has sent no heartbeat yet, it builds a
// placeholder from the roster. j may be nil.
func (t *nodeTable) lookup(j *ledger.Job, id job.NodeID) (n nodeState, known bool) {
	if old := t.byID[id]; old != nil {
		return *old, true
	}
	if j == nil || !j.Roster.Has(id) {
		return n, false
	}

	m := j.Roster.Members[j.Roster.Rank(id)]
	n.heartbeat = wire.NodeHeartbeat{Job: j.ID, Submission: j.Submission, ID: m.ID, Name: m.Name, Addr: m.Addr}
	return n, true
}

// change applies a function to a copy of a node's state, and stores the copy. It ignores an unknown node.
func (t *nodeTable) change(j *ledger.Job, id job.NodeID, change func(*nodeState)) {
	if n, known := t.lookup(j, id); known {
		change(&n)
		t.put(&n)
	}
}

// reconnectTimeout is how long a new leader waits for a member that had lost its connection to
// this coordinator before the election. A live member has sent it heartbeats during the election, which have cleared that mark.
const reconnectTimeout = 3 * timeouts.MinHeartbeatInterval

// expectMembers counts every member of the roster as seen now, so that it has time to send a new
// leader its first heartbeat.
func (t *nodeTable) expectMembers(now time.Time, j *ledger.Job) {
	for _, m := range j.Roster.Members {
		t.change(j, m.ID, func(n *nodeState) {
			n.lastSeen = now
			if n.disconnected {
				// The node may have died, or only moved to another coordinator. Backdate lastSeen, so that it counts
				// as lost after reconnectTimeout.
				n.lastSeen = now.Add(reconnectTimeout - timeouts.Network)
				n.disconnected = false
			}
		})
	}
}

func (t *nodeTable) countAlive(now time.Time) (count int) {
	for _, n := range t.sorted {
		if n.alive(now) {
			count++
		}
	}
	return count
}

// forJob returns the nodes of a job, sorted by id.
func (t *nodeTable) forJob(j *ledger.Job) []*nodeState {
	nodes := make([]*nodeState, 0, len(t.sorted))
	for _, n := range t.sorted {
		if isOfJob(&n.heartbeat, j) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

const (
	// staleNodeTimeout is how long a lost node stays in the table.
	staleNodeTimeout = 10 * time.Minute
	// maxNodesPerMachine is how many nodes of one machine the table has, besides members. A restarted
	// node counts as a new one.
	maxNodesPerMachine = 256
)

// removeStale forgets nodes that have been silent for staleNodeTimeout, and the oldest nodes of
// a machine that has too many. It keeps the members of open jobs.
func (t *nodeTable) removeStale(now time.Time, jobs map[job.ID]*ledger.Job) {
	isMember := func(n *nodeState) bool {
		j := jobs[n.heartbeat.Job]
		return j != nil && j.End == nil && j.Roster.Has(n.heartbeat.ID)
	}
	t.forgetIf(func(n *nodeState) bool { return now.Sub(n.lastSeen) > staleNodeTimeout && !isMember(n) })

	nodesOn := map[string]int{}
	for _, n := range t.sorted {
		nodesOn[n.machine()]++
	}
	isOnCrowdedMachine := func(n *nodeState) bool { return nodesOn[n.machine()] > maxNodesPerMachine }
	if !slices.ContainsFunc(t.sorted, isOnCrowdedMachine) {
		return
	}

	newerOn := map[string]int{} // how many non-members of each machine the loop has passed
	isExcess := map[*nodeState]bool{}
	for _, n := range slices.SortedFunc(maps.Values(t.byID), newestFirst) {
		if isMember(n) {
			continue
		}
		isExcess[n] = newerOn[n.machine()] >= maxNodesPerMachine
		newerOn[n.machine()]++
	}
	t.forgetIf(func(n *nodeState) bool { return isExcess[n] })
}

func newestFirst(a, b *nodeState) int { return b.lastSeen.Compare(a.lastSeen) }

// forgetIf removes the nodes for which shouldForget returns true.
func (t *nodeTable) forgetIf(shouldForget func(*nodeState) bool) {
	maps.DeleteFunc(t.byID, func(_ job.NodeID, n *nodeState) bool { return shouldForget(n) })
	t.sorted = slices.DeleteFunc(t.sorted, shouldForget)
}
