package train

import (
	"context"
	"errors"
	"testing"

	"carillon/job"
	"carillon/train/roster"
)

// rosterOf returns roster 1.count. It is planned if it has a base, and else forced.
func rosterOf(count, base uint32, members ...job.NodeID) roster.Roster {
	r := roster.Roster{Number: job.RosterNumber{Incarnation: 1, Count: count}, Kind: roster.Forced}
	if base > 0 {
		r.Kind = roster.Planned
		r.Base = job.RosterNumber{Incarnation: 1, Count: base}
	}

	for _, id := range members {
		r.Members = append(r.Members, roster.Member{ID: id})
	}
	return r
}

// enteredAt returns the membership of n1, which has entered r at a step, and the context of its work there.
func enteredAt(t *testing.T, r roster.Roster, step uint64) (*membership, context.Context) {
	m := newMembership("n1", func() uint64 { return step }, &signal{})
	m.offer(r)

	ctx, leave := m.enter(t.Context(), r)
	t.Cleanup(leave)

	return m, ctx
}

// A node abandons an all-reduce that cannot finish when a member sends a handshake with a higher
// step (cluster/PROTOCOL.md#v8-a-later-handshake-wins).
func TestLaterHigherHandshakeWins(t *testing.T) {
	r := rosterOf(1, 0, "n1", "n2")
	m, work := enteredAt(t, r, 0)
	m.beginTraining()

	m.hear(handshake{Node: "n2", Roster: r.Number, Step: 0})
	m.hear(handshake{Node: "n2", Roster: rosterOf(9, 0).Number, Step: 3})
	if cause := context.Cause(work); cause != nil {
		t.Fatalf("the sum was dropped (%v), but no handshake on its roster is from a higher step", cause)
	}

	m.hear(handshake{Node: "n2", Roster: r.Number, Step: 1})
	if cause := context.Cause(work); !errors.Is(cause, errLost) {
		t.Errorf("a handshake from a higher step ended the sum with %v, want errLost", cause)
	}
}

func TestTrainingDoesNotBeginAfterAHigherHandshake(t *testing.T) {
	r := rosterOf(1, 0, "n1", "n2")
	m, work := enteredAt(t, r, 0)

	m.hear(handshake{Node: "n2", Roster: r.Number, Step: 1})
	if m.beginTraining() || work.Err() != nil {
		t.Error("the node must stay on the roster, and catch up first")
	}
}

func TestWhichRostersEndTheWork(t *testing.T) {
	for _, tt := range []struct {
		name    string
		offered roster.Roster
		ends    bool
	}{
		{name: "an old one", offered: rosterOf(1, 0, "n1")},
		{name: "the current one", offered: rosterOf(2, 0, "n1")},
		{name: "a plan", offered: rosterOf(3, 2, "n1")},
		{name: "a forced one", offered: rosterOf(3, 0, "n1"), ends: true},
		{name: "a plan with an unknown base", offered: rosterOf(4, 3, "n1"), ends: true},
	} {
		m, work := enteredAt(t, rosterOf(2, 0, "n1"), 0)
		m.offer(tt.offered)

		if ends := errors.Is(context.Cause(work), errSuperseded); ends != tt.ends {
			t.Errorf("%s: the work has ended: %v, want %v", tt.name, ends, tt.ends)
		}
	}
}

// Rank 0 announces the switch only when the joiner is at most two steps behind.
func TestSwitchWaitsUntilTheJoinerIsNear(t *testing.T) {
	base := rosterOf(1, 0, "n1")
	plan := rosterOf(2, 1, "n1", "late")
	m, _ := enteredAt(t, base, 9)
	m.offer(plan)

	for _, tt := range []struct {
		name      string
		handshake handshake
		want      bool
	}{
		{name: "no handshake"},
		{name: "of another roster", handshake: handshake{Node: "late", Roster: base.Number, Step: 9}},
		{name: "three steps behind", handshake: handshake{Node: "late", Roster: plan.Number, Step: 7}},
		{name: "two steps behind", handshake: handshake{Node: "late", Roster: plan.Number, Step: 8}, want: true},
		{name: "one step behind", handshake: handshake{Node: "late", Roster: plan.Number, Step: 9}, want: true},
	} {
		m.hear(tt.handshake)

		if number, ready := m.plan(); number != plan.Number || ready != tt.want {
			t.Errorf("%s: roster %v is ready: %v, want %v", tt.name, number, ready, tt.want)
		}
	}
}

// If another plan has replaced the one that rank 0 announced, a member switches to the newer
// one. It waits for a plan that it does not know yet.
func TestMemberSwitchesToTheNewestPlan(t *testing.T) {
	first := rosterOf(2, 1, "n1")
	second := rosterOf(3, 1, "n1")

	for _, tt := range []struct {
		known, announced, want roster.Roster
	}{
		{known: first},
		{known: first, announced: first, want: first},
		{known: second, announced: first, want: second},
		{known: first, announced: second},
	} {
		m, _ := enteredAt(t, rosterOf(1, 0, "n1"), 0)
		m.offer(tt.known)
		m.announce(tt.announced.Number)

		if got, _ := m.next(false); got.Number != tt.want.Number {
			t.Errorf("roster %v is announced, %v is known: switched to %v, want %v",
				tt.announced.Number, tt.known.Number, got.Number, tt.want.Number)
		}
	}
}

// The other members have switched to the planned roster after a failed all-reduce. They send no handshake to the
// node that leaves.
func TestAReleasedNodeStopsWaitingForItsSum(t *testing.T) {
	m := newMembership("n1", func() uint64 { return 5 }, &signal{})
	base := roster.Roster{Number: job.RosterNumber{Incarnation: 1, Count: 1}, Members: []roster.Member{{ID: "n1"}, {ID: "n2"}}}
	ctx, leave := m.enter(t.Context(), base)
	defer leave()

	m.offer(roster.Roster{
		Number:  job.RosterNumber{Incarnation: 1, Count: 2},
		Kind:    roster.Planned,
		Base:    base.Number,
		Members: base.Members[1:],
	})
	m.setOrders(Orders{Released: true})
	if ctx.Err() == nil {
		t.Fatal("the node still waits for its sum")
	}

	m.fail(ctx.Err())
	var status Status
	m.describe(&status)
	if _, over := m.next(false); !over || status.Failed {
		t.Errorf("the node is done: %t, and reports a failure: %t; want only the first", over, status.Failed)
	}
}

// The other members may still wait for the leaver in that all-reduce, and only the leader can end their wait.
func TestALeaverKeepsReportingItsFailure(t *testing.T) {
	base := roster.Roster{Number: job.RosterNumber{Incarnation: 1, Count: 1}, Members: []roster.Member{{ID: "a"}}}

	for kind, want := range map[roster.Kind]bool{roster.Planned: true, roster.Forced: false} {
		m := &membership{self: "a", current: base, attempt: attempt{failed: true}}
		m.standBy(roster.Roster{Number: job.RosterNumber{Incarnation: 1, Count: 2}, Base: base.Number, Kind: kind})
		if m.attempt.failed != want {
			t.Errorf("after a %v roster, the failure is reported: %t", kind, m.attempt.failed)
		}
	}
}
