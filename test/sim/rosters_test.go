package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"carillon/allreduce"
	"carillon/cluster/api"
	"carillon/cluster/ledger"
	"carillon/internal/testtool"
	"carillon/internal/timeouts"
	"carillon/train/nettest"
	"carillon/train/roster"
)

// This file has scenarios for the rules for rosters (cluster/PROTOCOL.md#rules-for-rosters).

// cutOff cuts the network between a machine and the coordinators.
func (w *world) cutOff(m *machine) (fix func()) {
	return w.net.Break(nettest.Fault{Cut: true}, bothWays(m.name, w.cluster.machine)...)
}

// rosters returns the rosters of job "a" so far.
func (w *world) rosters() []ledger.RosterChange { return w.cluster.ledger().Jobs["a"].History }

// checkNoForcedRoster checks that all rosters after the first were planned, so that no all-reduce has failed.
func (w *world) checkNoForcedRoster() {
	w.t.Helper()
	for _, r := range w.rosters()[1:] {
		if r.Kind == roster.Forced {
			w.errorf("roster %v is forced: %s", r.Number, r.Reason)
		}
	}
}

// isMember reports whether a machine's node trains on the current roster.
func (w *world) isMember(m *machine) bool {
	n := m.node()
	j := w.cluster.current()
	return n != nil && j != nil && j.Roster.Has(n.ID) && n.lastHeartbeat().Roster == j.Roster.Number
}

// A machine leaves between two steps, and its last message to one member is slow. No all-reduce fails
// (cluster/PROTOCOL.md#v6-a-leaver-stays-until-released).
func TestLeaverGoesWithoutLosingAStep(t *testing.T) {
	scenario(t, withSpares, func(w *world) {
		m := w.train(plain, 3, "", 3)
		w.net.Break(nettest.Fault{Delay: 300 * time.Millisecond}, nettest.Way{From: m[1].name, To: m[2].name})

		w.drain(m[1])
		w.until("it has left", 5*time.Second, m[1].hasLeft)
		w.awaitEnd("a", time.Minute)
		w.checkNoForcedRoster()
	})
}

// A member leaves although it can open no new connection to another.
func TestALeaverBehindAFirewall(t *testing.T) {
	scenario(t, withSpares, func(w *world) {
		m := w.train(long, 2, "", 3)
		joiner := w.addMachine()
		w.until("it has joined", time.Minute, func() bool { return w.isMember(joiner) })
		w.net.Break(nettest.Fault{Firewall: true}, nettest.Way{From: m[0].name, To: joiner.name})

		w.drain(m[0])
		w.until("it has left", timeouts.Network+5*time.Second, m[0].hasLeft)
	})
}

// The member that was to take over is dead. The leaver has nothing to save, so it does not wait for another one.
func TestLeaverIsReleasedWhenNoMemberIsLeft(t *testing.T) {
	scenario(t, usual, func(w *world) {
		m := w.train(long, 2, "save_steps: 1\n", 3)
		w.slowDown()
		m[0].losePower()
		w.drain(m[1])
		w.until("it has left", time.Minute, m[1].hasLeft)
	})
}

// A joiner dies at any moment of its planned roster, while the members hear of the next plan at
// different times (cluster/PROTOCOL.md#v10-replace-a-plan-that-cannot-begin). If none has switched yet,
// no all-reduce fails.
func TestJoinerDiesAtAnyMoment(t *testing.T) {
	testtool.Long(t)

	for after := time.Duration(0); after < 1200*time.Millisecond; after += 40 * time.Millisecond {
		t.Run(fmt.Sprint(after), func(t *testing.T) {
			scenario(t, withSpares, func(w *world) {
				m := w.train(plain, 2, "", 1)
				w.net.Break(nettest.Fault{Delay: 100 * time.Millisecond}, nettest.Way{From: w.cluster.machine, To: m[1].name})
				joiner := w.addMachine()
				w.until("a plan", time.Minute, func() bool { return len(w.members()) == 3 })

				sleep(w.ctx, after)
				joiner.node().kill()
				joiner.losePower()

				w.awaitEnd("a", time.Minute)
				if after == 0 {
					w.checkNoForcedRoster()
				}
			})
		})
	}
}

// A node is cut off, and misses the forced roster that drops it. It then hears only of the next planned roster,
// and must join again (cluster/PROTOCOL.md#v7-a-planned-roster-names-its-base).
func TestMemberThatMissedAForcedRosterJoinsAgain(t *testing.T) {
	s := withSpares
	s.pace = 5 * time.Second

	scenario(t, s, func(w *world) {
		m := w.train(bucketed, 3, "", 2)
		fix := w.cutOff(m[2])
		w.until("a forced roster", time.Minute, func() bool { return len(w.rosters()) == 2 })

		w.addMachine()
		w.until("a planned roster", time.Minute, func() bool { return len(w.rosters()) == 3 })

		fix()
		w.until("it has joined again", time.Minute, func() bool { return w.isMember(m[2]) })
	})
}

// A node whose messages are invalid, although it is alive, is suspected and left out.
func TestSenderOfInvalidMessagesIsLeftOut(t *testing.T) {
	scenario(t, usual, func(w *world) {
		garble := exchangeHook(func(_ uint64, _ allreduce.Hop, out [][]byte) {
			for i := range out {
				out[i] = out[i][:min(1, len(out[i]))]
			}
		})
		machines := w.train(plain, 3, "", 2)
		machines[1].node().onExchange.Store(&garble)

		w.awaitEnd("a", time.Minute)
		if !slices.ContainsFunc(w.rosters(), func(r ledger.RosterChange) bool { return strings.Contains(r.Reason, "m2 is left out") }) {
			w.errorf("m2 was never left out")
		}
	})
}

// Two members lose the network between them, and both still reach the coordinators. The others
// go on with one of them (cluster/PROTOCOL.md#v9-remember-who-fails-with-whom).
func TestMembersNoticeThatOneFallsSilent(t *testing.T) {
	for ways := range 2 {
		scenario(t, usual, func(w *world) {
			m := w.train(plain, 3, "", 3)
			w.net.Break(nettest.Fault{Cut: true}, bothWays(m[0].name, m[2].name)[:ways+1]...)
			w.awaitEnd("a", time.Minute)
		})
	}
}

// halfReachable lists the directions between m2 and m4 that a firewall may block: either one, or both.
var halfReachable = [][]nettest.Way{bothWays("m2", "m4")[:1], bothWays("m2", "m4")[1:], bothWays("m2", "m4")}

// A node that does not reach every member, or that not every member reaches, costs the others
// at most one step in twenty. This also holds after a member has died, when the job needs every node.
func TestHalfReachableNodeHardlySlowsTheOthers(t *testing.T) {
	testtool.Long(t)

	s := usual
	s.pace = time.Second

	took := func(blocked []nettest.Way) (d time.Duration) {
		scenario(t, s, func(w *world) {
			m := w.train(long, 3, "", 3)
			w.net.Break(nettest.Fault{Firewall: true}, blocked...)
			if blocked != nil {
				w.addMachine()
			}
			w.awaitStep(20)

			died := time.Now()
			m[2].losePower()
			w.until("the last step", time.Hour, func() bool {
				sleep(w.ctx, time.Second)
				return w.step() == 200 || w.cluster.end("a") != nil
			})
			d = time.Since(died)
		})
		return d
	}

	alone := took(nil)
	for _, blocked := range halfReachable {
		if with := took(blocked); with > alone*100/95 {
			t.Errorf("%v: the others needed %v after the death, alone %v", blocked, with, alone)
		}
	}
}

// While a half-reachable node tries to join, other nodes join and leave as usual.
func TestHalfReachableNodeHoldsUpNobody(t *testing.T) {
	for _, blocked := range halfReachable {
		scenario(t, usual, func(w *world) {
			m := w.train(long, 3, "", 3)
			w.net.Break(nettest.Fault{Firewall: true}, blocked...)
			w.addMachine()
			w.awaitStep(20)

			good := w.addMachine()
			w.drain(m[2])
			w.until("one has joined, and one has left", 12*time.Second, func() bool { return w.isMember(good) && m[2].hasLeft() })
		})
	}
}

// Nobody can connect to m1, which is ready together with m2, or before it, or after it.
func TestHealthyMachinesTrainWithoutAnUnreachableOne(t *testing.T) {
	for _, tt := range []struct {
		healthy                int
		badDelay, healthyDelay time.Duration
	}{
		{healthy: 1},
		{healthy: 2, healthyDelay: 20 * time.Second},
		{healthy: 1, badDelay: 20 * time.Second},
	} {
		simulate(t, usual, func(w *world) {
			w.after(tt.badDelay, func() { w.startMachine("m1", oneDevice) })
			for _, name := range []string{"m2", "m3"}[:tt.healthy] {
				w.net.Break(nettest.Fault{Firewall: true}, nettest.Way{From: name, To: "m1"})
				w.after(tt.healthyDelay, func() { w.startMachine(name, oneDevice) })
			}

			w.mustSubmit("a", long, "nodes: 2\nmin_nodes: 1\n")
			w.statusSays("on m1, "+api.AddressAdvice, time.Minute)
			w.until("the healthy machines train", 10*time.Second, func() bool {
				return len(w.members()) == tt.healthy && w.members()[0].Machine == "m2"
			})

			if tt.badDelay > 0 && len(w.rosters()) > 1 {
				w.errorf("the joining node has disturbed the member: %+v", w.rosters())
			}
			if saved := w.cluster.current().SavedStep(); tt.healthyDelay > 0 && saved == 0 {
				w.errorf("the steps of m1 are lost")
			}
			w.awaitStep(w.step() + 5)
		})
	}
}

// Heartbeats, handshakes and pings all take three seconds.
func TestLateRepliesLoseNoNode(t *testing.T) {
	inTeam(t, usual, 0, func(w *world) {
		w.train(long, 1, "", 3)
		w.net.Break(nettest.Fault{Delay: 1500 * time.Millisecond}, slices.Concat(bothWays("m1", "c"), bothWays("m1", "m2"))...)
		w.slowDown()

		joiner := w.addMachine()
		w.until("it has joined", 5*time.Minute, func() bool { return w.isMember(joiner) })
		sleep(w.ctx, time.Minute)
		w.checkNoForcedRoster()
	})
}
