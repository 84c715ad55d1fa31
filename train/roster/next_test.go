package roster

import (
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"carillon/job"
)

var start = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func policy() Policy {
	return Policy{
		Incarnation: 1, Lanes: 8, Nodes: 3, HeartbeatTimeout: 3 * time.Second, SuspectTimeout: time.Second, JoinWait: 10 * time.Second,
	}
}

// heartbeat returns the heartbeat of a healthy node on roster 1.count. If count is 0, the node is on no roster,
// and follows roster 1.4.
func heartbeat(name string, count uint32, step uint64, change ...func(*Heartbeat)) Heartbeat {
	b := Heartbeat{
		ID:          job.NodeID(name + "-1"),
		Name:        name,
		Addr:        name,
		Step:        step,
		Ready:       true,
		Fingerprint: "p",
		LastSeen:    start,
		ReadySince:  start,
	}
	if count > 0 {
		b.Roster = job.RosterNumber{Incarnation: 1, Count: count}
	} else {
		b.Following = job.RosterNumber{Incarnation: 1, Count: 4}
	}

	for _, f := range change {
		f(&b)
	}
	return b
}

func behind(b *Heartbeat) { b.Following = job.RosterNumber{} }
func unreachable(name string) func(*Heartbeat) {
	return func(b *Heartbeat) { b.Unreachable = []job.NodeID{job.NodeID(name + "-1")} }
}

func disconnected(b *Heartbeat) { b.Disconnected = true }
func preparing(b *Heartbeat)    { b.Ready = false }
func leaving(b *Heartbeat)      { b.Leaving = true }
func finished(b *Heartbeat)     { b.Finished = true }

func silent(d time.Duration) func(*Heartbeat) {
	return func(b *Heartbeat) { b.LastSeen = start.Add(-d) }
}
func readyFor(d time.Duration) func(*Heartbeat) {
	return func(b *Heartbeat) { b.ReadySince = start.Add(-d) }
}
func joinAfter(step uint64) func(*Heartbeat) { return func(b *Heartbeat) { b.JoinAfter = step } }
func fingerprint(p string) func(*Heartbeat)  { return func(b *Heartbeat) { b.Fingerprint = p } }

func failed(ago time.Duration, suspects ...string) func(*Heartbeat) {
	return func(b *Heartbeat) {
		b.Failed = true
		b.FailedSince = start.Add(-ago)
		for _, s := range suspects {
			b.Suspects = append(b.Suspects, job.NodeID(s+"-1"))
		}
	}
}

// rosterOf returns roster 1.count of the named members.
func rosterOf(count uint32, step uint64, names ...string) Roster {
	r := Roster{
		Number: job.RosterNumber{Incarnation: 1, Count: count},
		Base:   job.RosterNumber{Incarnation: 1, Count: count - 1},
		Kind:   Forced,
		Step:   step,
	}
	lanes := AssignLanes(8, len(names))
	for i, n := range names {
		r.Members = append(r.Members, Member{ID: job.NodeID(n + "-1"), Name: n, Addr: n, Lanes: lanes[i]})
	}
	return r
}

func names(r Roster) string {
	var out []string
	for _, m := range r.Members {
		out = append(out, m.Name)
	}
	return strings.Join(out, " ")
}

func TestNextHasOneRowForEveryRule(t *testing.T) {
	three := rosterOf(4, 7, "a", "b", "c")
	failedBefore := func(count int, ago time.Duration) Roster {
		r := three
		r.Failures = []Failure{
			{From: "c", To: "a", Roster: job.RosterNumber{Incarnation: 1, Count: 3}, Time: start.Add(-ago), Step: 7, Count: count},
		}
		return r
	}

	plan := rosterOf(5, 9, "a", "b", "d")
	plan.Kind = Planned
	plan.Base = job.RosterNumber{Incarnation: 1, Count: 4}
	plan.Joiners = 1
	newPlan := plan // replaces plan
	newPlan.Number.Count = 6
	least := func(p *Policy) { p.MinNodes = 2 }

	for _, tt := range []struct {
		rule       string
		cur        Roster
		heartbeats []Heartbeat
		adjust     func(*Policy)
		kind       Kind // "" for no change
		want       string
		reason     string // substring of the expected reason
	}{
		{"too few to start", Roster{}, []Heartbeat{heartbeat("a", 0, 0), heartbeat("b", 0, 0)}, nil, "", "", "2 of 3 nodes are ready"},
		{
			"enough to start, sorted by name", Roster{}, []Heartbeat{heartbeat("c", 0, 0), heartbeat("a", 0, 0), heartbeat("b", 0, 0)},
			nil, Forced, "a b c", "0 -> 3 nodes: 3 of 3 nodes are ready",
		},
		{
			"a node that is preparing does not count", Roster{},
			[]Heartbeat{heartbeat("a", 0, 0), heartbeat("b", 0, 0), heartbeat("c", 0, 0, preparing)}, nil, "", "", "2 of 3",
		},
		{
			"a drill's joiner does not count", Roster{},
			[]Heartbeat{heartbeat("a", 0, 0), heartbeat("b", 0, 0), heartbeat("c", 0, 0, joinAfter(5))}, nil, "", "", "2 of 3",
		},
		{
			"a node with another backend does not count", Roster{},
			[]Heartbeat{heartbeat("a", 0, 0), heartbeat("b", 0, 0), heartbeat("c", 0, 0, fingerprint("q"))},
			func(p *Policy) { p.Fingerprint = "p" }, "", "", "2 of 3",
		},
		{
			"min_nodes wait for more", Roster{},
			[]Heartbeat{heartbeat("a", 0, 0, readyFor(time.Minute)), heartbeat("b", 0, 0, readyFor(9*time.Second))}, least, "", "",
			"2 of 3",
		},
		{
			"min_nodes start after JoinWait", Roster{},
			[]Heartbeat{heartbeat("a", 0, 0, readyFor(time.Minute)), heartbeat("b", 0, 0, readyFor(11*time.Second))}, least, Forced, "a b",
			"2 of 3",
		},
		{
			"the first roster waits longer for a node that is preparing", Roster{},
			[]Heartbeat{heartbeat("a", 0, 0, readyFor(time.Minute)), heartbeat("b", 0, 0, preparing)}, nil, "", "", "1 of 3",
		},
		{
			"but not forever", Roster{}, []Heartbeat{heartbeat("a", 0, 0, readyFor(time.Hour)), heartbeat("b", 0, 0, preparing)}, nil,
			Forced, "a", "1 of 3",
		},
		{
			"a later one does not", rosterOf(4, 7, "x"),
			[]Heartbeat{heartbeat("x", 4, 7, disconnected), heartbeat("a", 0, 0, readyFor(time.Minute)), heartbeat("b", 0, 0, preparing)},
			nil, Forced, "a", "x is lost",
		},
		{
			"all are lost, and others start", rosterOf(4, 7, "x"),
			[]Heartbeat{heartbeat("x", 4, 7, disconnected), heartbeat("a", 0, 0, readyFor(time.Minute))}, nil, Forced, "a", "x is lost",
		},
		{
			"all are lost, and a node that has done the last step saves it", rosterOf(4, 7, "x"),
			[]Heartbeat{heartbeat("x", 4, 9, disconnected), heartbeat("a", 0, 9, finished, readyFor(time.Minute))}, nil, Forced, "a",
			"x is lost",
		},

		{"nothing to do", three, []Heartbeat{heartbeat("a", 4, 9), heartbeat("b", 4, 9), heartbeat("c", 4, 8)}, nil, "", "", ""},
		{
			"a connection broke", three, []Heartbeat{heartbeat("a", 4, 9), heartbeat("b", 4, 9, disconnected), heartbeat("c", 4, 8)}, nil,
			Forced, "a c", "3 -> 2 nodes: b is lost (its connection broke)",
		},
		{
			"one sends no heartbeats", three,
			[]Heartbeat{heartbeat("a", 4, 9), heartbeat("b", 4, 9), heartbeat("c", 4, 8, silent(9*time.Second))}, nil, Forced, "a b",
			"3 -> 2 nodes: c is lost (last seen 9.0 s ago)",
		},
		{
			"one sends no heartbeats, not for long enough", three,
			[]Heartbeat{heartbeat("a", 4, 9), heartbeat("b", 4, 9), heartbeat("c", 4, 8, silent(2*time.Second))}, nil, "", "", "",
		},
		{
			"one is suspected and sends no heartbeats", three,
			[]Heartbeat{
				heartbeat("a", 4, 9, failed(2*time.Second, "c")), heartbeat("b", 4, 9), heartbeat("c", 4, 8, silent(2*time.Second)),
			}, nil, Forced, "a b", "a suspects it, last seen 2.0 s ago",
		},
		{
			"a new leader without a heartbeat from a member", three, []Heartbeat{heartbeat("a", 4, 9), heartbeat("c", 4, 8)}, nil, Forced,
			"a c", "b is lost (it no longer takes part)",
		},
		// cluster/PROTOCOL.md#v1-a-failed-all-reduce-gets-a-new-roster
		{
			"an all-reduce failed, no node is lost", three,
			[]Heartbeat{heartbeat("a", 4, 9), heartbeat("b", 4, 9, failed(time.Second)), heartbeat("c", 4, 8)}, nil, Forced, "a b c",
			"an all-reduce failed on b, and no node is lost",
		},
		{
			"a failed sum waits for a heartbeat of the suspect", three,
			[]Heartbeat{heartbeat("a", 4, 9), heartbeat("b", 4, 9, failed(0, "c")), heartbeat("c", 4, 8, silent(time.Millisecond))}, nil,
			"", "", "waiting for a heartbeat of c",
		},
		{
			"and then gets a new roster", three,
			[]Heartbeat{heartbeat("a", 4, 9), heartbeat("b", 4, 9, failed(time.Second, "c")), heartbeat("c", 4, 8)}, nil, Forced, "a b c",
			"no node is lost",
		},
		// cluster/PROTOCOL.md#v2-repeat-a-lost-roster
		{
			"a failure on an old roster is ignored", three,
			[]Heartbeat{heartbeat("a", 4, 9), heartbeat("b", 3, 9, failed(0)), heartbeat("c", 4, 8)}, nil, "", "",
			"b is not on roster 1.4 yet",
		},
		// cluster/PROTOCOL.md#v9-remember-who-fails-with-whom
		{
			"two fail together again, and the newer one is left out", failedBefore(1, 5*time.Second),
			[]Heartbeat{heartbeat("a", 4, 7, failed(time.Second, "c")), heartbeat("b", 4, 7), heartbeat("c", 4, 7)}, nil, Forced, "a b",
			"c is left out, its all-reduces with a failed 2 times in a row",
		},
		{
			"the one that fails with most is left out", failedBefore(1, 5*time.Second),
			[]Heartbeat{
				heartbeat("a", 4, 7, failed(time.Second, "c")), heartbeat("b", 4, 7, failed(time.Second, "a")), heartbeat("c", 4, 7),
			}, func(p *Policy) { p.Lanes = 8 }, Forced, "b c", "a is left out",
		},
		{
			"a failure after many steps counts anew", failedBefore(1, 5*time.Minute),
			[]Heartbeat{heartbeat("a", 4, 99, failed(time.Second, "c")), heartbeat("b", 4, 98), heartbeat("c", 4, 98)}, nil, Forced,
			"a b c", "no node is lost",
		},
		{
			"a failure after many minutes, but few steps, does not", failedBefore(1, 5*time.Minute),
			[]Heartbeat{heartbeat("a", 4, 8, failed(time.Second, "c")), heartbeat("b", 4, 7), heartbeat("c", 4, 7)}, nil, Forced, "a b",
			"c is left out",
		},
		// cluster/PROTOCOL.md#v10-replace-a-plan-that-cannot-begin
		{
			"a plan waits for its step", plan, []Heartbeat{heartbeat("a", 4, 9), heartbeat("b", 4, 9), heartbeat("d", 0, 9)}, nil, "", "",
			"a is not on roster 1.5 yet",
		},
		{
			"a joiner is lost before the switch", plan,
			[]Heartbeat{heartbeat("a", 4, 9), heartbeat("b", 4, 9), heartbeat("d", 0, 9, disconnected)}, nil, Planned, "a b",
			"2 -> 2 nodes: d cannot join any more",
		},
		{
			"and another one takes its place", plan,
			[]Heartbeat{heartbeat("a", 4, 9), heartbeat("b", 4, 9), heartbeat("d", 0, 9, disconnected), heartbeat("e", 0, 9)}, nil,
			Planned, "a b e", "e joins",
		},
		{
			"a joiner no longer reaches a member", plan,
			[]Heartbeat{heartbeat("a", 4, 9), heartbeat("b", 4, 9), heartbeat("d", 0, 9, unreachable("b"))}, nil, Planned, "a b",
			"d is not connected to all members",
		},
		{
			"a joiner is behind for a moment", plan,
			[]Heartbeat{heartbeat("a", 4, 9+maxPlanSteps), heartbeat("b", 4, 9), heartbeat("d", 0, 9, behind)}, nil, "", "",
			"a is not on roster 1.5 yet",
		},
		{
			"a joiner stays behind", plan,
			[]Heartbeat{heartbeat("a", 4, 10+maxPlanSteps), heartbeat("b", 4, 9), heartbeat("d", 0, 9, behind)}, nil, Planned, "a b",
			"d has fallen behind",
		},
		{
			"a joiner is lost after the first has switched", plan,
			[]Heartbeat{heartbeat("a", 5, 9), heartbeat("b", 4, 9), heartbeat("d", 0, 9, disconnected)}, nil, Forced, "a b", "d is lost",
		},
		{
			"a member is lost before the switch", plan,
			[]Heartbeat{heartbeat("a", 4, 9), heartbeat("b", 4, 9, disconnected), heartbeat("d", 0, 9)}, nil, Forced, "a",
			"2 -> 1 nodes: b is lost",
		},
		{
			"a new leader knows of no switch yet", plan, []Heartbeat{heartbeat("a", 0, 0), heartbeat("b", 0, 0), heartbeat("d", 0, 0)},
			nil, "", "", "a is not on roster 1.5 yet",
		},
		{
			"a member has switched to a replaced plan", newPlan,
			[]Heartbeat{heartbeat("a", 5, 9), heartbeat("b", 4, 9), heartbeat("d", 0, 9)}, nil, Forced, "a b d",
			"a is on roster 1.5, which was replaced",
		},

		{
			"one joins, last in rank", three,
			[]Heartbeat{heartbeat("a", 4, 9), heartbeat("b", 4, 9), heartbeat("c", 4, 8), heartbeat("0", 0, 0)}, nil, Planned, "a b c 0",
			"3 -> 4 nodes: 0 joins",
		},
		{
			"no node joins that is behind", three,
			[]Heartbeat{heartbeat("a", 4, 9), heartbeat("b", 4, 9), heartbeat("c", 4, 8), heartbeat("d", 0, 0, behind)}, nil, "", "", "",
		},
		{
			"no node joins that cannot reach a member", three,
			[]Heartbeat{heartbeat("a", 4, 9), heartbeat("b", 4, 9), heartbeat("c", 4, 8), heartbeat("d", 0, 0, unreachable("b"))}, nil, "",
			"", "",
		},
		{
			"no node joins without a recent heartbeat", three,
			[]Heartbeat{heartbeat("a", 4, 9), heartbeat("b", 4, 9), heartbeat("c", 4, 8), heartbeat("d", 0, 0, silent(2*time.Second))},
			nil, "", "", "",
		},
		// cluster/PROTOCOL.md#v7-a-planned-roster-names-its-base
		{
			"no node joins before all are on the current roster", three,
			[]Heartbeat{heartbeat("a", 4, 9), heartbeat("b", 4, 9), heartbeat("c", 3, 8), heartbeat("d", 0, 0)}, nil, "", "",
			"c is not on roster 1.4 yet",
		},
		{
			"a drill's joiner waits for its step", three,
			[]Heartbeat{heartbeat("a", 4, 9), heartbeat("b", 4, 9), heartbeat("c", 4, 8), heartbeat("d", 0, 0, joinAfter(10))}, nil, "",
			"", "",
		},
		{
			"but not if all members are lost", three, []Heartbeat{heartbeat("d", 0, 0, joinAfter(10))}, func(p *Policy) { p.Nodes = 1 },
			Forced, "d", "3 -> 1 nodes",
		},
		{
			"it joins after its step", three,
			[]Heartbeat{heartbeat("a", 4, 10), heartbeat("b", 4, 9), heartbeat("c", 4, 9), heartbeat("d", 0, 0, joinAfter(10))}, nil,
			Planned, "a b c d", "d joins",
		},
		{
			"no more members than lanes", three,
			[]Heartbeat{heartbeat("a", 4, 9), heartbeat("b", 4, 9), heartbeat("c", 4, 8), heartbeat("d", 0, 0)},
			func(p *Policy) { p.Lanes = 3 }, "", "", "",
		},
		{
			"no more than max_nodes", three,
			[]Heartbeat{heartbeat("a", 4, 9), heartbeat("b", 4, 9), heartbeat("c", 4, 8), heartbeat("d", 0, 0)},
			func(p *Policy) { p.MaxNodes = 3 }, "", "", "",
		},
		{
			"one leaves", three, []Heartbeat{heartbeat("a", 4, 9), heartbeat("b", 4, 9, leaving), heartbeat("c", 4, 8)}, nil, Planned,
			"a c", "3 -> 2 nodes: b leaves",
		},
		{
			"one leaves and a spare takes its place", three,
			[]Heartbeat{heartbeat("a", 4, 9), heartbeat("b", 4, 9, leaving), heartbeat("c", 4, 8), heartbeat("d", 0, 0)},
			func(p *Policy) { p.MaxNodes = 3 }, Planned, "a c d", "3 -> 3 nodes: b leaves, d joins",
		},
		{
			"all leave", three, []Heartbeat{heartbeat("a", 4, 9, leaving), heartbeat("b", 4, 9, leaving), heartbeat("c", 4, 8, leaving)},
			nil, "", "", "",
		},
		// cluster/PROTOCOL.md#v8-a-later-handshake-wins
		{
			"a restarted node is a new one", three,
			[]Heartbeat{heartbeat("a", 4, 9), heartbeat("b", 4, 9), heartbeat("c", 4, 8, disconnected), heartbeat("c2", 0, 0)}, nil,
			Forced, "a b", "c is lost",
		},
		{
			"no node joins at the end", three,
			[]Heartbeat{heartbeat("a", 4, 9, finished), heartbeat("b", 4, 9), heartbeat("c", 4, 8), heartbeat("d", 0, 0)}, nil, "", "",
			"about to end",
		},
		{
			"finished members may exit", three,
			[]Heartbeat{heartbeat("a", 4, 9, finished), heartbeat("b", 4, 9, finished, disconnected), heartbeat("c", 4, 9, finished)}, nil,
			"", "", "have finished",
		},
	} {
		t.Run(tt.rule, func(t *testing.T) {
			p := policy()
			if tt.adjust != nil {
				tt.adjust(&p)
			}

			next, reason := Next(start, tt.cur, tt.heartbeats, p)
			if !strings.Contains(reason, tt.reason) || (tt.reason == "" && reason != "") {
				t.Errorf("reason = %q, want %q", reason, tt.reason)
			}

			if tt.kind == "" {
				if next.Number != tt.cur.Number {
					t.Fatalf("roster %v of %s, want no change", next.Number, names(next))
				}
				return
			}

			base := tt.cur.Number
			if tt.cur.Kind == Planned && next.Kind == Planned { // it replaces tt.cur
				base = tt.cur.Base
			}
			if next.Kind != tt.kind || names(next) != tt.want || next.Base != base || next.Reason != reason {
				t.Errorf("%s roster of %s on %v (%q), want %s of %s on %v (%q)",
					next.Kind, names(next), next.Base, next.Reason, tt.kind, tt.want, base, reason)
			}
			if want := (job.RosterNumber{Incarnation: 1, Count: tt.cur.Number.Count + 1}); next.Number != want {
				t.Errorf("number = %v, want %v", next.Number, want)
			}
		})
	}
}

// The node was cut off after the last step, and the only member has restored an earlier one.
func TestANodeThatHasFinishedFillsARosterThatIsTooSmall(t *testing.T) {
	p := policy()
	p.MinNodes = 2
	cur := rosterOf(4, 8, "a")
	cur.Waits = true

	next, reason := Next(start, cur, []Heartbeat{heartbeat("a", 4, 8), heartbeat("b", 2, 9, finished)}, p)
	if next.Kind != Forced || names(next) != "a b" || next.Waits {
		t.Errorf("%s roster of %s (%q), want a forced one of a and b that trains", next.Kind, names(next), reason)
	}
}

// A higher incarnation makes higher numbers, whatever the count
// (cluster/PROTOCOL.md#v5-a-new-ledger-counts-higher).
func TestNextNumbersWithTheLedgersIncarnation(t *testing.T) {
	p := policy()
	p.Incarnation = 2
	old := rosterOf(9, 7, "a", "b")
	next, _ := Next(start, old, []Heartbeat{heartbeat("a", 9, 7), heartbeat("b", 9, 7, disconnected)}, p)
	if !old.Number.Less(next.Number) || next.Number.Incarnation != 2 {
		t.Errorf("number = %v after %v", next.Number, old.Number)
	}
}

func TestLanesAreEvenAndAscend(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		v := rapid.IntRange(1, 200).Draw(t, "lanes")
		n := rapid.IntRange(1, 200).Draw(t, "nodes")
		got := AssignLanes(v, n)
		for i, lanes := range got {
			extra := len(lanes) - v/n
			isEven := extra == 0 || (extra == 1 && i < v%n)
			if !isEven || !slices.IsSorted(lanes) {
				t.Fatalf("rank %d has %v of %d lanes on %d nodes", i, lanes, v, n)
			}
		}

		all := slices.Sorted(slices.Values(slices.Concat(got...)))
		if len(all) != v || all[0] != 0 || all[v-1] != v-1 || len(slices.Compact(all)) != v {
			t.Fatalf("%v; want each of %d lanes once", got, v)
		}
	})
}

func TestEachNodeGetsLongAndShortLanes(t *testing.T) {
	for _, want := range [][][]int{
		{{1, 2, 5, 6}, {0, 3, 4, 7}},
		{{2, 3, 6}, {1, 4, 7}, {0, 5}},
		{{3, 4}, {2, 5}, {1, 6}, {0, 7}},
	} {
		if got := AssignLanes(8, len(want)); !slices.EqualFunc(got, want, slices.Equal) {
			t.Errorf("%v, want %v", got, want)
		}
	}
}

// For any heartbeats, the next roster has a higher number and all lanes, and no lost
// member. The members that stay keep their order, and new ones come after them.
func TestEveryRosterIsValid(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := policy()
		p.MinNodes = rapid.IntRange(0, 3).Draw(t, "min")
		p.Lanes = rapid.IntRange(1, 9).Draw(t, "lanes")

		cur := Roster{}
		for range rapid.IntRange(1, 8).Draw(t, "rounds") {
			heartbeats := drawHeartbeats(t, cur)
			next, reason := Next(start, cur, heartbeats, p)
			if next.Number == cur.Number {
				continue
			}
			checkRoster(t, cur, next, heartbeats, p, reason)
			cur = next
		}
	})
}

func drawHeartbeats(t *rapid.T, cur Roster) (all []Heartbeat) {
	flip := rapid.Bool()
	for _, n := range []string{"a", "b", "c", "d", "e"} {
		b := heartbeat(n, 0, rapid.Uint64Range(0, 9).Draw(t, "step"))
		b.Ready = flip.Draw(t, "ready")
		b.Disconnected = rapid.IntRange(0, 5).Draw(t, "gone") == 0
		b.Failed = flip.Draw(t, "failed")
		b.Leaving = rapid.IntRange(0, 5).Draw(t, "leaving") == 0
		b.Finished = rapid.IntRange(0, 9).Draw(t, "finished") == 0
		b.LastSeen = start.Add(-time.Duration(rapid.IntRange(0, 4000).Draw(t, "silent")) * time.Millisecond)
		b.FailedSince = start.Add(-time.Duration(rapid.IntRange(0, 4000).Draw(t, "failed for")) * time.Millisecond)
		b.ReadySince = start.Add(-time.Minute)
		if flip.Draw(t, "is on it") {
			b.Roster = cur.Number
		}
		if flip.Draw(t, "suspects") {
			b.Suspects = []job.NodeID{job.NodeID(rapid.SampledFrom([]string{"a-1", "b-1", "c-1"}).Draw(t, "whom"))}
		}
		all = append(all, b)
	}
	return all
}

func checkRoster(t *rapid.T, cur, next Roster, heartbeats []Heartbeat, p Policy, reason string) {
	if !cur.Number.Less(next.Number) || next.Base != cur.Number || reason == "" || next.Reason != reason {
		t.Fatalf("roster %v on %v after %v: %q, %q", next.Number, next.Base, cur.Number, next.Reason, reason)
	}
	if len(next.Members) == 0 || len(next.Members) > p.Lanes {
		t.Fatalf("%d members for %d lanes", len(next.Members), p.Lanes)
	}

	rank := -1
	outside := false
	lanes := 0
	for _, m := range next.Members {
		lanes += len(m.Lanes)
		i := slices.IndexFunc(heartbeats, func(b Heartbeat) bool { return b.ID == m.ID })
		if b := heartbeats[i]; b.Disconnected || start.Sub(b.LastSeen) > p.HeartbeatTimeout {
			t.Fatalf("%s is in roster %v and lost", m.Name, next.Number)
		}
		switch r := cur.Rank(m.ID); {
		case r < 0:
			outside = true
		case outside || r <= rank:
			t.Fatalf("members %s do not keep the order of %s", names(next), names(cur))
		default:
			rank = r
		}
	}

	if lanes != p.Lanes {
		t.Fatalf("%d lanes, want %d", lanes, p.Lanes)
	}
	if next.Kind == Planned {
		for _, m := range cur.Members {
			i := slices.IndexFunc(heartbeats, func(b Heartbeat) bool { return b.ID == m.ID })
			if heartbeats[i].Roster != cur.Number {
				t.Fatalf("%s is not on %v, the base of a planned roster", m.Name, cur.Number)
			}
		}
	}
}

// Nodes that cannot join now do not take the places of other followers.
func TestFollowers(t *testing.T) {
	p := policy()
	p.MaxNodes = 4
	cur := rosterOf(4, 7, "a", "b", "c")
	members := []Heartbeat{heartbeat("a", 4, 9), heartbeat("b", 4, 9, leaving), heartbeat("c", 4, 8)}
	spares := []Heartbeat{
		heartbeat("d", 0, 0, unreachable("a")), heartbeat("e", 0, 0, behind), heartbeat("f", 0, 0, preparing), heartbeat("g", 0, 0),
		heartbeat("h", 0, 0),
	}

	if got, want := Followers(start, cur, append(members, spares...), p), []job.NodeID{"e-1", "g-1", "d-1"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if got := Followers(start, cur, []Heartbeat{heartbeat("a", 4, 9, disconnected), heartbeat("d", 0, 0)}, p); len(got) > 0 {
		t.Errorf("%v follow a roster whose members are dead", got)
	}
}

func TestReleasedOnceEveryMemberHasSentAHeartbeat(t *testing.T) {
	cur := rosterOf(5, 9, "a", "c")
	if Released("b-1", cur, []Heartbeat{heartbeat("a", 5, 9), heartbeat("c", 4, 9)}) {
		t.Error("released while c is not on the new roster: see cluster/PROTOCOL.md#v6-a-leaver-stays-until-released")
	}
	if !Released("b-1", cur, []Heartbeat{heartbeat("a", 5, 9), heartbeat("c", 5, 9)}) {
		t.Error("not released although all members are on the new roster")
	}
	if Released("a-1", cur, []Heartbeat{heartbeat("a", 5, 9), heartbeat("c", 5, 9)}) {
		t.Error("a member is released")
	}
}

func TestAdviceNamesTheNumberOfNodesThatIsEnough(t *testing.T) {
	if got, want := Advice(8, make([]Member, 5)), "8 lanes on 5 nodes: no faster than 4"; got != want {
		t.Errorf("Advice(8, 5) = %q, want %q", got, want)
	}
	if got := Advice(8, make([]Member, 4)); got != "" {
		t.Errorf("Advice(8, 4) = %q, want nothing", got)
	}
}

func TestChooseLanes(t *testing.T) {
	for _, tt := range []struct{ least, most int }{{1, 1}, {1, 2}, {1, 4}, {3, 4}, {1, 5}, {4, 8}, {5, 7}} {
		got := ChooseLanes(tt.least, tt.most)
		if got < tt.most || got > 2*tt.most {
			t.Errorf("%d to %d nodes: %d lanes", tt.least, tt.most, got)
		}

		mean := func(v int) (sum float64) {
			for n := tt.least; n <= tt.most; n++ {
				sum += efficiency(v, n)
			}
			return sum
		}
		for v := tt.most; v <= 2*tt.most; v++ {
			if mean(v) > mean(got)+1e-9 {
				t.Errorf("%d to %d nodes: %d lanes, but %d are more efficient", tt.least, tt.most, got, v)
			}
		}
	}

	for _, tt := range []struct {
		v, n int
		want float64
	}{{8, 1, 1}, {8, 3, 8. / 9}, {8, 5, 0.8}, {5, 8, 0.625}} {
		if got := efficiency(tt.v, tt.n); got != tt.want {
			t.Errorf("%d lanes on %d nodes: %g, want %g", tt.v, tt.n, got, tt.want)
		}
	}
}

func TestLanesFollowTheDevices(t *testing.T) {
	for _, tt := range []struct {
		lanes         int
		devices, want []int
	}{
		{8, []int{3, 1}, []int{6, 2}}, {8, []int{0, 2, 1}, []int{2, 4, 2}}, {3, []int{8, 8, 1}, []int{1, 1, 1}},
		{5, []int{8, 1}, []int{4, 1}},
	} {
		var nodes []Heartbeat
		for _, n := range tt.devices {
			nodes = append(nodes, Heartbeat{Devices: n})
		}

		members := (&view{policy: Policy{Lanes: tt.lanes}}).withLanes(nodes)
		var all, counts []int
		for _, m := range members {
			all = append(all, m.Lanes...)
			counts = append(counts, len(m.Lanes))
		}
		slices.Sort(all)
		if !slices.Equal(counts, tt.want) || len(slices.Compact(all)) != tt.lanes {
			t.Errorf("%d lanes on the devices %v: %+v, want each once, and %v of them", tt.lanes, tt.devices, members, tt.want)
		}
	}

	if got, want := Advice(8, []Member{{Devices: 8}, {Devices: 8}}), "8 lanes on 16 devices: no faster than 8"; got != want {
		t.Errorf("the advice is %q, want %q", got, want)
	}
}
