package train

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"carillon/allreduce"
	"carillon/internal/testtool"
	"carillon/train/roster"
)

// stop orders all members to stop, and returns how long they took.
func (s *system) stop() time.Duration {
	began := time.Now()
	for _, m := range s.members {
		m.trainer.SetOrders(Orders{Stop: true})
	}
	for _, m := range s.members {
		s.until(m.name+" has stopped", func() bool { return m.trainer.Status().Stopped })
	}
	took := time.Since(began)

	for _, m := range s.members {
		m.stop()
		<-m.done
	}
	s.members = nil
	return took
}

// Nodes that are told to stop save their last finished step without waiting for the lane that they
// compute. A later run continues from there, to the same bits.
func TestStopDoesNotWaitForALane(t *testing.T) {
	want := oneNodeOutcome(t)
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		m := s.startAll(3)
		for _, n := range m {
			n.pace = time.Minute
		}
		s.offer(s.roster(roster.Forced, m...))
		s.every(time.Second, "step 4", m[0].at(4))

		if took := s.stop(); took > time.Second || !slices.Equal(s.saves, []uint64{4}) || m[0].outcome().step != 4 {
			t.Errorf("after %v steps %d are saved, and n1 is at step %d; want 4 at once", took, s.saves, m[0].outcome().step)
		}

		s.offer(s.roster(roster.Forced, s.startAll(2)...))
		s.checkOutcome(want)
	})
}

// A stop drops the evaluation, also the last one. The checkpoint says so, and a later run repeats it.
func TestDroppedEvaluationIsRepeated(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		m := s.startAll(2)
		s.faultAt("n2", s.steps, allreduce.Hop{Phase: allreduce.PhaseEval}, false)
		s.offer(s.roster(roster.Forced, m...))

		s.until("the last step", m[0].at(s.steps))
		synctest.Wait()
		if m[0].trainer.Status().Finished {
			t.Error("n1 says that it has finished, before its evaluation")
		}

		s.stop()
		if s.checkpoint.Step != s.steps || !s.checkpoint.EvalDue || len(m[0].records) != int(s.steps) {
			t.Fatalf("step %d is saved, evaluation due: %v, %d steps reported", s.checkpoint.Step, s.checkpoint.EvalDue, len(m[0].records))
		}

		next := s.start("n3")
		s.offer(s.roster(roster.Forced, next))
		s.until("it has finished", func() bool { return next.trainer.Status().Finished })
		if e := next.trainer.Status().Eval; e.Step != s.steps || next.calls > 0 {
			t.Errorf("the next run has computed %d gradients, and evaluated %+v", next.calls, e)
		}
	})
}
