package train

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"carillon/internal/testtool"
	"carillon/train/roster"
)

// A node keeps more sums only while another one follows it: those of a large model need hundreds
// of megabytes each.
func TestSumsAreKeptForFollowers(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		s, m, late, _ := follower(t, 40000)
		kept := func() int {
			m.trainer.server.mu.Lock()
			defer m.trainer.server.mu.Unlock()
			return len(m.trainer.server.sums)
		}

		s.until("three sums", func() bool { return kept() == sumsForJoiners })
		late.stop()
		s.until("one sum, or none while it makes the next", func() bool { return kept() <= 1 })

		m.stop()
		s.join()
	})
}

// If the only member that had the newest step dies, the others repeat that step. A follower must not mistake its
// sum for one that was dropped, and fetch the whole state again.
func TestSumToComeIsNotGone(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		s, m, late, _ := follower(t, 40000)
		late.stop()
		s.until("late ends", late.ended)

		for step, gone := range map[uint64]bool{1: true, 100: false} {
			_, _, err := late.trainer.catchUp.fetcher.fetchSum(t.Context(), s.current.Members, step)
			if err == nil || errors.Is(err, errNotKept) != gone {
				t.Errorf("sum of step %d: %v; is it gone? want %v", step, err, gone)
			}
		}

		m.stop()
		s.join()
	})
}

// All members die while another node fetches their state. Slices of it must not hold up the next
// roster, whose members have an older state.
func TestSlicesOfDeadMembersAreDropped(t *testing.T) {
	want := oneNodeOutcome(t, func(s *system) { s.steps, s.spec.MaxSteps = 40, 40 })
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		s.slice = 4
		s.kept = 1
		s.spec.SaveSteps = 8
		s.steps = 40
		s.spec.MaxSteps = 40

		late := s.start("late", over(5000))
		old := s.start("old")
		old.pace = 100 * time.Millisecond

		s.offer(s.roster(roster.Forced, old))
		s.until("step 8", old.at(8))
		fresh := s.start("fresh") // It starts from the checkpoint of step 8.
		s.until("step 9", old.at(9))

		late.trainer.SetOrders(Orders{Follow: true})
		s.until("half the state", func() bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			return old.Requests(verbState) > 100
		})

		old.kill()
		s.offer(s.roster(roster.Forced, fresh, late))
		s.every(20*time.Millisecond, "late ends", late.ended)
		s.checkOutcome(want)
	})
}

// A member that is far behind gets the state, however long that takes, as long as it makes
// progress.
func TestCatchingUpMayTakeLong(t *testing.T) {
	want := oneNodeOutcome(t)
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		s.slice = 4
		s.kept = 1
		m := []*member{s.start("n1"), s.start("n2", over(50))} // The transfer takes more than ten minutes.

		s.offer(s.roster(roster.Forced, m[0]))
		s.until("step 5", m[0].at(5))
		s.offer(s.roster(roster.Forced, m...))
		s.every(time.Second, "n1 ends", m[0].ended)

		s.checkOutcome(want)
		if s.current.Number.Count != 2 {
			t.Errorf("%d rosters, want 2", s.current.Number.Count)
		}
	})
}

// Restoring the newest checkpoint has no time limit either, as long as it makes progress.
func TestRestoringMayTakeLong(t *testing.T) {
	want := oneNodeOutcome(t)
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		s.spec.SaveSteps = 4
		old := s.startAll(1)[0]

		slowly := func(c *Config) {
			c.Restore = func(ctx context.Context, _ State, received func()) (State, error) {
				for range 1000 {
					select {
					case <-time.After(time.Second):
						received()
					case <-ctx.Done():
						return State{}, context.Cause(ctx)
					}
				}
				return s.newest(), nil
			}
		}
		fresh := []*member{s.start("f1", slowly), s.start("f2", slowly)}

		s.offer(s.roster(roster.Forced, old))
		s.until("step 9", old.at(9))
		old.kill()

		s.offer(s.roster(roster.Forced, fresh...))
		s.every(time.Second, "f1 ends", fresh[0].ended)
		s.checkOutcome(want)
	})
}

// A node fetches the state into the memory of its own. If the others die meanwhile, it neither trains with half a state nor gives
// that to others.
func TestHalfAStateIsNotUsed(t *testing.T) {
	want := oneNodeOutcome(t, func(s *system) { s.steps, s.spec.MaxSteps = 40, 40 })
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		s.slice = 4
		s.kept = 1
		s.steps = 40
		s.spec.MaxSteps = 40

		var memory *float32
		late := s.start("late", over(5000), func(c *Config) { memory = &c.Start.M[0] })
		old := s.start("old")
		fresh := s.start("fresh")
		old.pace = 100 * time.Millisecond

		s.offer(s.roster(roster.Forced, old))
		s.until("step 9", old.at(9))
		late.trainer.SetOrders(Orders{Follow: true})
		s.until("half the state", func() bool { return old.slicesAsked() > 100 })

		if activity := late.trainer.Status().Activity; !strings.HasPrefix(activity, "fetching the state: ") {
			t.Errorf("its activity is %q", activity)
		}

		_, err := fresh.trainer.catchUp.fetcher.request(t.Context(), roster.Member{ID: late.id}, verbState, sliceRequest{To: 4})
		if err == nil || !strings.Contains(err.Error(), "this node is fetching it, too") {
			t.Errorf("got %v, want a refusal to serve half a state", err)
		}

		old.kill()
		s.offer(s.roster(roster.Forced, fresh, late))
		s.every(20*time.Millisecond, "late ends", late.ended)

		s.checkOutcome(want)
		if &late.trainer.replica.state.M[0] != memory {
			t.Error("its state is in other memory than before")
		}
	})
}
