package train

import (
	"math"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"carillon/allreduce"
	"carillon/internal/errcode"
	"carillon/internal/testtool"
	"carillon/job/rng"
	"carillon/train/roster"
)

// A save order makes all nodes save after the same step, and training goes on.
func TestSaveDirectiveSavesAtOneStep(t *testing.T) {
	want := oneNodeOutcome(t)
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		m := s.startAll(2)
		s.offer(s.roster(roster.Forced, m...))
		s.until("step 4", m[0].at(4))

		for _, m := range m {
			m.trainer.SetOrders(Orders{SaveFrom: 5})
		}

		s.checkOutcome(want)
		if len(s.saves) != 2 || s.saves[0] < 5 || s.saves[0] > 6 {
			t.Errorf("saved at %v, want 5 or 6, and the last step", s.saves)
		}
	})
}

// Training waits for a checkpoint of the forgetting curve, so that no later checkpoint overtakes it.
func TestTrainingWaitsForAWatchedCheckpoint(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		s.spec.Watch = "old.txt"
		s.spec.WatchPoints = 2
		s.allShares = true
		m := s.startAll(2)
		s.withheld = m[1].id

		s.offer(s.roster(roster.Forced, m...))
		<-time.After(time.Minute)
		if got := m[0].trainer.Status().Step; got != 6 {
			t.Errorf("at step %d without the checkpoint of step 6, want 6", got)
		}
	})
}

// The validation loss is the same on any number of nodes, even if its all-reduce failed and was
// repeated.
func TestEvaluationIsTheSameOnAnyNodes(t *testing.T) {
	losses := func(n int, fail bool) map[uint64]allreduce.Counters {
		got := map[uint64]allreduce.Counters{}
		testtool.Bubble(t, func(t *testing.T) {
			s := newSystem(t)
			s.spec.EvalSteps = 5
			m := s.startAll(n)
			if fail {
				s.faultAt("n3", 5, allreduce.Hop{Phase: allreduce.PhaseEval}, true)
			}

			s.repair()
			s.join()

			// Look at all nodes, because the first one that finishes the last step ends the job.
			for _, m := range m {
				for _, rec := range m.records {
					if rec.Eval != nil {
						got[rec.Step] = rec.Eval.Counters
					}
				}
			}
		})
		return got
	}

	want := losses(1, false)
	if len(want) != 3 || want[5] == want[10] || want[12][allreduce.Examples] != 10 {
		t.Fatalf("alone: %v, want evaluations of 10 examples after 5, 10 and 12", want)
	}

	for name, got := range map[string]map[uint64]allreduce.Counters{"three nodes": losses(3, false), "repeated": losses(3, true)} {
		for step, counters := range want {
			if got[step] != counters {
				t.Errorf("%s: after step %d %v, want %v", name, step, got[step], counters)
			}
		}
	}
}

// Each node reports each step once, in order.
func TestEveryStepIsReportedOnce(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		m := s.startAll(3)
		s.faultAt("n3", 6, allreduce.Hop{Phase: allreduce.PhaseReduce}, true)
		s.repair()

		for _, m := range m[:2] {
			for i, rec := range m.records {
				if rec.Step != uint64(i+1) || rec.Counters[allreduce.Examples] != 10 || rec.Norm <= 0 || math.IsNaN(rec.Norm) {
					t.Errorf("%s: record %d is %+v", m.name, i, rec)
				}
			}
			if len(m.records) != 12 {
				t.Errorf("%s: %d records, want 12", m.name, len(m.records))
			}
		}
	})
}

// All nodes end with the same error if one lane's gradient is not a number twice, and the last good state is saved.
func TestGradientThatIsNotFiniteEndsTheJobOnAllNodes(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		const step, lane = 3, 1

		s := newSystem(t)
		members := s.startAll(3)
		cfg := members[0].trainer.cfg
		for _, m := range members {
			m.poisoned = new(rng.NewKey(cfg.Sampler.Seed, rng.ForDropout, step-1, lane))
		}
		s.repair()

		want := &NotFiniteError{Step: step}
		for _, d := range cfg.Data.Draws(cfg.Sampler, step-1) {
			if d.Lane == lane {
				want.Examples = append(want.Examples, d.Example)
			}
		}

		for _, m := range members {
			// Only the text and the code reach the user's machine.
			if got, _ := ParseNotFinite(errcode.New(errcode.Split(m.err))); !reflect.DeepEqual(got, want) {
				t.Errorf("%s ended with %v, want %v", m.name, m.err, want)
			}
		}
		if saved := s.newest().Step; saved != step-1 || s.current.Number.Count != 2 {
			t.Errorf("step %d is saved on roster %v, want step %d on the second", saved, s.current.Number, step-1)
		}
	})
}

// A device with bad memory ends its node within readBackEvery steps.
func TestBadDeviceMemoryIsFound(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		s.steps = 60
		m := s.startAll(1)[0]
		synctest.Wait()
		m.fakeModel.broken = true

		s.offer(s.roster(roster.Forced, m))
		s.join()
		if m.err == nil || !strings.Contains(m.err.Error(), "bad memory") {
			t.Errorf("ended with %v, want bad memory", m.err)
		}
	})
}

func TestDrillKillsInItsStep(t *testing.T) {
	want := oneNodeOutcome(t)
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		s.start("n1")
		victim := s.start("n2", func(c *Config) { c.KillAt = 7 })
		s.repair()
		s.checkOutcome(want)

		if got := victim.trainer.Status().Step; got != 6 || !victim.isDead() {
			t.Errorf("n2 died after step %d, want 6", got)
		}
	})
}

// A trainer ends when its context does, wherever it waits.
func TestContextEndsEveryWait(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		m := s.startAll(3)
		idle := s.start("idle")
		s.offer(s.roster(roster.Forced, m[0], m[1])) // m[2] stands by
		s.until("step 2", m[0].at(2))

		for _, m := range []*member{idle, m[2], m[1], m[0]} {
			m.stop()
			s.until(m.name+" ends", m.ended)
			if m.err == nil {
				t.Errorf("%s ended without an error, before the job did", m.name)
			}
		}
	})
}
