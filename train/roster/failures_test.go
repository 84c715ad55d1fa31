package roster

import (
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"carillon/job"
)

// network simulates living nodes, of which some cannot connect to some others.
type network struct {
	policy  Policy
	reaches [][]bool // reaches[a][b]: node a can connect to node b
	now     time.Time
	cur     Roster
	running Roster    // roster that the members are actually on
	since   time.Time // time of the last switch or step
	nodes   []Heartbeat

	attempts int // number of rosters since the last step
	worst    int // largest value of attempts so far
	size     int // size of the roster that ran the last step
}

const (
	dialTime = 2 * time.Second        // time until a node notices that it cannot reach another
	stepTime = 500 * time.Millisecond // duration of a step if all members reach each other
)

func newNetwork(p Policy, reaches [][]bool) *network {
	n := &network{policy: p, reaches: reaches, now: start}
	for i := range reaches {
		n.nodes = append(n.nodes, heartbeat(string(rune('a'+i)), 0, 0))
	}
	return n
}

// run lets the nodes and the leader work for some time.
func (n *network) run(d time.Duration) {
	for end := n.now.Add(d); n.now.Before(end); n.now = n.now.Add(100 * time.Millisecond) {
		for i := range n.nodes {
			n.nodes[i].LastSeen = n.now
		}
		n.work()

		next, _ := Next(n.now, n.cur, n.nodes, n.policy)
		if next.Number != n.cur.Number {
			n.cur = next
			if next.Kind == Forced {
				n.switchTo(next)
			}
		}
	}
}

// work lets the running roster make a step, or fail.
func (n *network) work() {
	isNext := n.cur.Kind == Planned && n.cur.Number != n.running.Number
	switch broken, failed := n.fail(); {
	case failed && isNext: // cluster/PROTOCOL.md#v7-a-planned-roster-names-its-base
		n.switchTo(n.cur)
	case broken || len(n.running.Members) == 0 || n.now.Sub(n.since) < stepTime:
	default:
		n.attempts = 0
		n.size = len(n.running.Members)
		n.since = n.now
		for i := range n.nodes { // Nodes outside the roster keep up with the members.
			n.nodes[i].Step++
		}
		if isNext {
			n.switchTo(n.cur)
		}
	}
}

// fail reports whether a member of the running roster cannot reach another one, and whether
// one has noticed it. After dialTime the first does, and then the others, one after another.
func (n *network) fail() (broken, failed bool) {
	noticed := n.since.Add(dialTime)
	for i := range n.nodes {
		b := &n.nodes[i]
		suspects := []job.NodeID(nil)
		for j, peer := range n.nodes {
			if n.running.Has(b.ID) && n.running.Has(peer.ID) && !n.reaches[i][j] {
				suspects = append(suspects, peer.ID)
			}
		}
		if len(suspects) == 0 {
			continue
		}

		if !b.Failed && !n.now.Before(noticed) {
			b.Failed = true
			b.FailedSince = n.now
			b.Suspects = suspects
		}
		broken = true
		failed = failed || b.Failed
		noticed = noticed.Add(40 * time.Millisecond)
	}
	return broken, failed
}

func (n *network) switchTo(r Roster) {
	n.running = r
	n.since = n.now
	n.attempts++
	n.worst = max(n.worst, n.attempts)

	for i := range n.nodes {
		b := &n.nodes[i]
		b.Following = r.Number
		if r.Kind == Forced || r.Has(b.ID) {
			b.Roster = r.Number
			b.Failed = false
			b.Suspects = nil
		}
	}
}

// largestClique returns the size of the largest set of nodes that all reach each other.
func largestClique(reaches [][]bool) (size int) {
	for set := range 1 << len(reaches) {
		n := 0
		ok := true
		for i := range reaches {
			for j := range reaches {
				ok = ok && (set>>i&1 == 0 || set>>j&1 == 0 || reaches[i][j])
			}
			n += set >> i & 1
		}
		if ok {
			size = max(size, n)
		}
	}
	return size
}

// If MinNodes nodes all reach each other, at least that many train, whatever the rest of the network is like. They
// run steps after at most a few failed rosters, and spend little time on retrying the other nodes
// (cluster/PROTOCOL.md#v9-remember-who-fails-with-whom).
func TestNodesThatReachEachOtherTrain(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		reaches := make([][]bool, rapid.IntRange(1, 7).Draw(t, "nodes"))
		for i := range reaches {
			reaches[i] = make([]bool, len(reaches))
			for j := range reaches {
				reaches[i][j] = i == j || rapid.IntRange(0, 5).Draw(t, "reaches") > 0
			}
		}

		p := policy()
		p.Nodes = len(reaches)
		p.MinNodes = largestClique(reaches)
		n := newNetwork(p, reaches)
		n.run(5 * time.Minute)

		if n.size < p.MinNodes {
			t.Errorf("%d nodes train, but %d reach each other", n.size, p.MinNodes)
		}
		if most := 2 + 2*len(reaches); n.worst > most {
			t.Errorf("%d rosters in a row without a step, want at most %d", n.worst, most)
		}
		if got, all := n.nodes[0].Step, uint64(5*time.Minute/stepTime); got < all*8/10 {
			t.Errorf("%d steps, of %d without failures", got, all)
		}
	})
}

// One node that does not reach another one costs less than a twentieth of the steps.
func TestPauseGrowsWithEachFailure(t *testing.T) {
	reaches := [][]bool{{true, true, true}, {true, true, true}, {true, false, true}}
	p := policy()
	n := newNetwork(p, reaches)
	n.run(20 * time.Minute)
	if got, all := n.nodes[0].Step, uint64(20*time.Minute/stepTime); got < all*95/100 {
		t.Errorf("%d steps, of %d without failures", got, all)
	}
	if n.size != 2 || len(n.cur.Failures) != 1 || n.cur.Failures[0].pause() < 5*time.Minute {
		t.Errorf("%d nodes train, with failures %+v", n.size, n.cur.Failures)
	}
}

func TestKeptOutNamesNodeAndAddress(t *testing.T) {
	cur := rosterOf(5, 9, "a", "b")
	cur.Failures = []Failure{
		{From: "a", To: "c", Time: start, Count: 2}, {From: "c", To: "b", Time: start, Count: 3},
		{From: "a", To: "b", Time: start, Count: 1},
	}

	got := KeptOut(start.Add(time.Second), cur, heartbeat("c", 0, 9))
	for _, want := range []string{
		"a gets no answer from c at c (next try at 00:00:10 UTC)",
		"c gets no answer from b at b (next try at 00:00:20 UTC)",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("KeptOut = %q, want %q in it", got, want)
		}
	}

	if got := KeptOut(start.Add(time.Minute), cur, heartbeat("c", 0, 9)); got != "" {
		t.Errorf("after the pause KeptOut = %q, want nothing", got)
	}
	if got, want := KeptOut(start.Add(time.Minute), cur, heartbeat("c", 0, 9, unreachable("b"))),
		"c gets no answer from b at b"; got != want {
		t.Errorf("KeptOut = %q, want %q", got, want)
	}
	if got := KeptOut(start, cur, heartbeat("b", 5, 9)); got != "" {
		t.Errorf("of a member KeptOut = %q, want nothing", got)
	}
}

// Two halves of a cluster that do not reach each other: one of them stays, and the search for
// it takes no time to speak of.
func TestLargestSetOfManyNodes(t *testing.T) {
	const size = 100
	p := make(conflictGraph, size)
	all := make([]int, size)
	for i := range p {
		all[i] = i
		p[i] = newNodeSet(size)
		for j := range size {
			if i%2 != j%2 || ((i*j)%17 == 1 && i != j) {
				p[i].add(j)
			}
		}
	}

	branches := maxBranches
	got := p.largest(all, make([]int, len(all)), &branches)
	if len(got) < size/4 ||
		slices.ContainsFunc(got, func(i int) bool { return slices.ContainsFunc(got, p[i].has) }) {
		t.Errorf("%d nodes: %v", len(got), got)
	}
}
