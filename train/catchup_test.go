package train

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"carillon/allreduce"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/train/roster"
)

// lastHop is the last hop of a ring of three. If a node fails there, the next rank lacks a
// piece of the sum, and the other one has all of it.
var lastHop = allreduce.Hop{Phase: allreduce.PhaseGather, N: 1}

// One node has finished an all-reduce, and the others fetch its sum (cluster/PROTOCOL.md#v3-repeat-the-handshake).
func TestMissedSumIsFetched(t *testing.T) {
	want := oneNodeOutcome(t)
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		s.spec.Algorithm = "ring"
		m := s.startAll(3)
		s.faultAt("n2", 5, lastHop, false)

		s.offer(s.roster(roster.Forced, m...))
		s.until("n1 has step 5, the all-reduce failed on the others", func() bool {
			return m[0].at(5)() && m[1].trainer.Status().Failed && m[2].trainer.Status().Failed
		})
		if got := m[1].trainer.Status().Step; got != 4 {
			t.Fatalf("n2 is at step %d, want 4", got)
		}

		s.offer(s.roster(roster.Forced, m...))
		s.checkOutcome(want)

		// n3 may fetch the sum from n1, or from n2 once n2 has it.
		sums := 0
		states := 0
		for _, node := range m {
			sums += node.Requests(verbSum)
			states += node.Requests(verbState)
		}
		if first := m[0].Requests(verbSum); sums != 2 || states != 0 || first < 1 {
			t.Errorf("%d sums were requested, %d of them from n1, and %d states; want 2 (by n2 and n3), at least 1, and 0",
				sums, first, states)
		}
	})
}

// A node that missed more sums than its peers keep fetches the whole state.
func TestStateIsFetchedIfSumsAreMissing(t *testing.T) {
	want := oneNodeOutcome(t)
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		m := []*member{s.start("n1", func(c *Config) { c.Limits.KeptSums = 2 }), s.start("n2")}
		late := s.start("late")

		s.offer(s.roster(roster.Forced, m[0]))
		s.until("step 6", m[0].at(6))
		s.offer(s.roster(roster.Forced, m[0], m[1], late))
		s.checkOutcome(want)

		if sums, states := m[0].Requests(verbSum), m[0].Requests(verbState); sums < 2 || states == 0 {
			t.Errorf("%d sums and %d chunks of the state were requested, want some of both", sums, states)
		}
	})
}

// If all members are behind the newest checkpoint, they restore it.
func TestCheckpointIsRestoredIfAllAreBehindIt(t *testing.T) {
	want := oneNodeOutcome(t)
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		s.spec.SaveSteps = 4
		old := s.startAll(1)[0]
		s.offer(s.roster(roster.Forced, old))
		fresh := []*member{s.start("f1"), s.start("f2")} // They start from step 0, because nothing is saved yet.

		s.until("step 9", old.at(9))
		old.kill()
		s.offer(s.roster(roster.Forced, fresh...))
		s.checkOutcome(want)
	})
}

// Two digests at one step end the job on both nodes.
func TestDifferentBitsEndTheJob(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		m := []*member{s.start("n1"), s.start("n2", func(c *Config) { c.Start.Digest[0]++ })}
		s.offer(s.roster(roster.Forced, m...))
		s.join()

		for _, m := range m {
			var split *divergenceError
			if !errors.As(m.err, &split) || split.Step != 0 {
				t.Errorf("%s ended with %v, want a divergenceError of step 0", m.name, m.err)
			}
		}
	})
}

// A fetched sum that leads to another digest than the peer's is an error.
func TestFetchedSumProvesItself(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		// n2 has the right digest, but other weights.
		m := []*member{s.start("n1"), s.start("n2", func(c *Config) { c.Start.W[3]++ })}

		s.offer(s.roster(roster.Forced, m[0]))
		s.until("step 2", m[0].at(2))
		s.offer(s.roster(roster.Forced, m...))
		s.until("n2 ends", m[1].ended)

		var split *divergenceError
		if !errors.As(m[1].err, &split) || split.Step != 1 {
			t.Errorf("n2 ended with %v, want a divergenceError of step 1", m[1].err)
		}

		m[0].stop()
		s.join()
	})
}

// A node gets only some of the sums that it missed, and then trains on. Its device must have the
// parameters that these sums gave.
func TestHalfCaughtUpNodeTrainsOn(t *testing.T) {
	want := oneNodeOutcome(t)
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		m := s.startAll(2)
		m[0].Handle(verbSum, func(from job.NodeID, payload []byte) ([]byte, error) {
			if string(payload) != string(mustJSON(t, sumRequest{Step: 1})) {
				return nil, errors.New("the connection broke")
			}
			return m[0].trainer.server.answerSum(from, payload)
		})

		s.offer(s.roster(roster.Forced, m[0]))
		s.until("n1 has step 3", m[0].at(3))
		m[1].trainer.SetOrders(Orders{Follow: true})
		s.until("n2 has step 1", m[1].at(1))

		m[0].kill()
		s.offer(s.roster(roster.Forced, m[1]))
		s.checkOutcome(want)
	})
}

func TestDamagedAnswersAreErrors(t *testing.T) {
	state := State{W: make([]float32, size), M: make([]float32, size), V: make([]float32, size)}
	state.W[0] = 1
	good := encodeAnswer(proof{step: 7}, state.encodeSlice(0, size), 0)

	for _, tt := range []struct {
		name   string
		answer []byte
		err    string
	}{
		{"empty", nil, "not of version 3"},
		{"cut short", good[:20], "not of version 3"},
		{"other version", append([]byte{9}, good[1:]...), "not of version 3"},
		{"too much data", append(bytes.Clone(good), 1), "a slice of 1000 elements has 12009 bytes"},
		{"another state", good, "the state of step 7 is damaged"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			testtool.Bubble(t, func(t *testing.T) {
				s := newSystem(t)
				m := s.startAll(2)
				m[1].Handle(verbState, func(job.NodeID, []byte) ([]byte, error) { return tt.answer, nil })

				r := s.roster(roster.Forced, m...)
				_, _, err := m[0].trainer.catchUp.fetcher.fetchState(t.Context(), r.Members[1:], s.newest().emptied())
				if err == nil || !strings.Contains(err.Error(), tt.err) {
					t.Errorf("got %v, want an error with %q", err, tt.err)
				}

				m[0].stop()
				m[1].stop()
				s.join()
			})
		})
	}
}

// serverLinks are links to a single stateServer.
type serverLinks struct {
	Links
	server *stateServer
}

func (l serverLinks) Request(_ context.Context, _ roster.Member, verb string, payload []byte) ([]byte, error) {
	if verb == verbSum {
		return l.server.answerSum("n1", payload)
	}
	return l.server.answerState("n1", payload)
}

// catchUpAlone returns the catchUp of a node at step 0. Its peer is at step 7, and the newest checkpoint is from step 4.
func catchUpAlone(t *testing.T) *catchUp {
	peer, _ := savingAlone(t)
	peer.replica.replace(stateAt(7))

	own, rec := savingAlone(t)
	cfg := Config{
		Self:     "n1",
		Links:    serverLinks{server: peer.replica.server},
		Reporter: rec,
		Log:      slog.New(slog.DiscardHandler),
		Restore: func(context.Context, State, func()) (State, error) {
			state, _ := stateAt(4)
			return state, nil
		},
	}

	return newCatchUp(cfg, own, newMembership(cfg.Self, own.replica.step, own.changes), &liveness{}, &Activity{})
}

func TestFetchedStateMustHaveTheDigestOfTheHandshake(t *testing.T) {
	state, checksums := stateAt(7)
	peers := []roster.Member{{ID: "n2"}}

	c := catchUpAlone(t)
	if err := c.withMembers(t.Context(), peers, handshake{Step: 7, Digest: state.hexDigest()}); err != nil {
		t.Fatal(err)
	}
	if got := c.replica.current(); got.checksums != checksums || got.state.Step != 7 {
		t.Errorf("the node has %+v, want %+v", got.state, state)
	}

	var diverged *divergenceError
	if err := catchUpAlone(t).withMembers(t.Context(), peers, handshake{Step: 7, Digest: "other"}); !errors.As(err, &diverged) {
		t.Errorf("got %v, want a divergenceError", err)
	}
}

func TestCheckpointThatIsTooOldLeavesAnEmptyState(t *testing.T) {
	c := catchUpAlone(t)

	err := c.restore(t.Context(), 5)
	if err == nil || !strings.Contains(err.Error(), "it is from step 4, expected 5") {
		t.Errorf("got %v, want an error about the checkpoint's step", err)
	}
	if !c.replica.current().state.isEmpty() {
		t.Errorf("the node is at step %d, want an empty state", c.replica.step())
	}

	if err := c.restore(t.Context(), 4); err != nil {
		t.Fatal(err)
	}
	if step := c.replica.step(); step != 4 {
		t.Errorf("the node is at step %d, want 4", step)
	}
}
