package train

import (
	"slices"
	"testing"
	"time"

	"carillon/internal/testtool"
	"carillon/internal/timeouts"
	"carillon/train/nettest"
	"carillon/train/roster"
)

// All members switch to the roster with the joiner after the same step, and no all-reduce fails.
func TestAllMembersSwitchAfterTheSameStep(t *testing.T) {
	want := oneNodeOutcome(t)
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		m := s.startAll(2)
		s.offer(s.roster(roster.Forced, m...))
		s.until("step 3", m[0].at(3))

		late := s.start("late")
		r := s.roster(roster.Planned, m[0], m[1], late)
		s.offer(r)
		s.checkOutcome(want)

		first := uint64(0)
		for i, rec := range m[0].records {
			other := m[1].records[i]
			if rec.Roster != other.Roster || rec.Nodes != other.Nodes {
				t.Errorf("step %d: n1 made it on roster %v, n2 on %v", rec.Step, rec.Roster, other.Roster)
			}
			if rec.Roster == r.Number && first == 0 {
				first = rec.Step
			}
		}
		if first < 4 || first > 8 {
			t.Errorf("the joiner's first step is %d, want one soon after 3", first)
		}
	})
}

// A leaver stays, and answers questions, until the leader releases it.
func TestLeaverStaysUntilReleased(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		stayer := s.start("stayer")
		leaver := s.start("leaver")
		stayer.pace = time.Second // The job must not end too soon.

		s.offer(s.roster(roster.Forced, stayer, leaver))
		s.until("step 2", stayer.at(2))
		s.offer(s.roster(roster.Planned, stayer))
		s.until("step 8", stayer.at(8))

		if step := leaver.trainer.Status().Step; leaver.ended() || step >= 8 {
			t.Fatalf("the leaver has made %d steps, and has ended: %v; want it to wait beside the roster", step, leaver.ended())
		}

		leaver.trainer.SetOrders(Orders{Released: true})
		s.until("the leaver ends", leaver.ended)
	})
}

// The others train on without a joiner that does not catch up.
func TestNobodyWaitsForASlowJoiner(t *testing.T) {
	want := oneNodeOutcome(t)
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		m := s.startAll(2)
		s.offer(s.roster(roster.Forced, m...))
		s.until("step 2", m[0].at(2))

		deaf := s.start("deaf")
		deaf.deaf = true
		s.offer(s.roster(roster.Planned, m[0], m[1], deaf))
		for _, m := range m {
			s.until(m.name+" ends", m.ended)
		}

		deaf.kill()
		s.checkOutcome(want)
		if got := m[0].records[11].Nodes; got != 2 {
			t.Errorf("the last step was made by %d nodes, want 2", got)
		}
	})
}

// A joiner that cannot reach the others says so. The others go on.
func TestUnreachableJoinerSaysSo(t *testing.T) {
	want := oneNodeOutcome(t)
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		m := s.startAll(2)
		for _, node := range m {
			node.pace = time.Second // The job must not end too soon.
		}
		s.offer(s.roster(roster.Forced, m...))
		s.until("step 2", m[0].at(2))

		walled := s.start("walled")
		s.net.Break(nettest.Fault{Firewall: true}, nettest.Way{From: "walled", To: "n1"}, nettest.Way{From: "walled", To: "n2"})
		s.offer(s.roster(roster.Planned, m[0], m[1], walled))

		began := time.Now()
		s.until("its report", func() bool { return len(walled.trainer.Status().Following.Unreachable) == 2 })
		if took := time.Since(began); took > timeouts.Network+time.Second {
			t.Errorf("it has reported after %v", took)
		}

		walled.kill()
		s.checkOutcome(want)
	})
}

// A member whose all-reduce failed switches to the planned roster at once
// (cluster/PROTOCOL.md#v7-a-planned-roster-names-its-base).
func TestFailedSumTakesThePlannedRoster(t *testing.T) {
	want := oneNodeOutcome(t)
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		s.spec.Algorithm = "ring"
		m := s.startAll(3)
		s.faultAt("n2", 5, lastHop, false) // n1 has step 5, the others fail
		late := s.start("late")

		s.offer(s.roster(roster.Forced, m...))
		s.until("the all-reduce failed", func() bool { return m[1].trainer.Status().Failed && m[2].trainer.Status().Failed })

		before := time.Now()
		s.offer(s.roster(roster.Planned, append(m, late)...))
		s.until("all are on the planned roster", func() bool {
			return !slices.ContainsFunc(s.members, func(m *member) bool { return m.trainer.Status().Roster != s.current.Number })
		})
		if took := time.Since(before); took > time.Second {
			t.Errorf("n1, whose sum had not failed, switched only after %v", took)
		}

		s.checkOutcome(want)
	})
}

// A spare is in no roster and computes nothing until it is needed.
func TestSpareStandsBy(t *testing.T) {
	want := oneNodeOutcome(t)
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		m := s.startAll(2)
		spare := s.start("spare")
		s.offer(s.roster(roster.Forced, m...))
		s.until("step 4", m[0].at(4))

		if st := spare.trainer.Status(); st.Step != 0 || st.Failed || st.Roster != s.current.Number {
			t.Errorf("the spare is at %+v, want step 0 on the current roster", st)
		}
		if spare.calls != 0 || m[0].Requests(verbHandshake) > 3 {
			t.Errorf("the spare computed %d gradients; n1 received %d handshakes", spare.calls, m[0].Requests(verbHandshake))
		}

		m[1].kill()
		s.offer(s.roster(roster.Forced, m[0], spare))
		s.checkOutcome(want)
	})
}

// In a drill, rank 0 waits after a step until the joiner can take part.
func TestDrillWaitsForItsJoiner(t *testing.T) {
	want := oneNodeOutcome(t)
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		s.holds = []uint64{4}
		m := s.startAll(2)
		s.offer(s.roster(roster.Forced, m...))

		s.until("rank 0 holds", func() bool { return m[0].trainer.Status().Holding == 4 })
		<-time.After(10 * time.Second)
		if got := m[0].trainer.Status().Step; got != 4 {
			t.Fatalf("n1 is at step %d, want 4: the joiner has not compiled", got)
		}

		late := s.start("late")
		resume := late.Pause()
		s.offer(s.roster(roster.Planned, m[0], m[1], late))
		m[0].trainer.SetOrders(Orders{ContinueAfter: 4})
		<-time.After(time.Second)
		if got := m[0].trainer.Status().Step; got != 4 {
			t.Fatalf("n1 is at step %d, want 4: the joiner has not sent a handshake", got)
		}

		resume()
		s.checkOutcome(want)
		if !slices.ContainsFunc(late.records, func(r Record) bool { return r.Step == 6 && r.Nodes == 3 }) {
			t.Errorf("the joiner has not taken part in step 6: %+v", late.records)
		}
	})
}
