package train

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"

	"carillon/checkpoint"
	"carillon/engine"
	"carillon/shard"
	"carillon/train/roster"
)

// recorder is a Saver and a Reporter for testing a component of the Trainer alone.
type recorder struct {
	saved  []uint64 // the steps that were saved
	needed []uint64 // the saved steps whose checkpoints were needed
}

func (r *recorder) Save(s *State, _, _ int, needed bool) error {
	r.saved = append(r.saved, s.Step)
	if needed {
		r.needed = append(r.needed, s.Step)
	}
	return nil
}

func (*recorder) Release(func()) {}
func (*recorder) Stepped(Record) {}
func (*recorder) Changed()       {}

// stateAt returns a state of two parameters that depend on the step, and its hash.
func stateAt(step uint64) (State, checkpoint.Checksums) {
	s := State{Step: step, W: []float32{float32(step), 1}, M: []float32{2, 3}, V: []float32{4, 5}, Digest: [32]byte{1, byte(step)}}
	return s, s.checksums()
}

// savingAlone returns the saving component of a ten-step job that saves every fourth step.
func savingAlone(t *testing.T) (*saving, *recorder) {
	rec := &recorder{}
	cfg := Config{Spec: newSystem(t).spec, Steps: 10, Data: &shard.Set{}, Saver: rec, Reporter: rec}
	cfg.Model.Buckets = engine.Buckets{0, 2}
	cfg.Spec.SaveSteps = 4
	cfg.Start, _ = stateAt(0)

	u, err := newUpdater(cfg)
	if err != nil {
		t.Fatal(err)
	}

	server := &stateServer{roster: func() roster.Roster { return roster.Roster{} }}
	return newSaving(cfg, newReplica(cfg, u, server, &signal{}), &atomic.Uint64{}, func() {}), rec
}

func TestWhichStepsAreSaved(t *testing.T) {
	for _, tt := range []struct {
		name   string
		orders Orders
		want   []uint64
	}{
		{name: "the interval and the last step", want: []uint64{4, 8, 10}},
		{name: "an ordered step", orders: Orders{SaveFrom: 6}, want: []uint64{4, 6, 8, 10}},
		{name: "not what HEAD has", orders: Orders{Saved: 4, SaveFrom: 3}, want: []uint64{8, 10}},
		{name: "an early end", orders: Orders{Final: 5}, want: []uint64{4, 5}},
	} {
		s, rec := savingAlone(t)
		s.setOrders(tt.orders)

		for step := uint64(1); !s.finished(); step++ {
			if s.shouldAnnounce() {
				s.announce(step)
			}
			if err := errors.Join(s.replaceState(stateAt(step)), s.saveIfDue(0, 1), s.saveIfDue(0, 1)); err != nil {
				t.Fatal(err)
			}
		}

		if !slices.Equal(rec.saved, tt.want) || !slices.Equal(rec.needed, tt.want[len(tt.want)-1:]) {
			t.Errorf("%s: steps %v are saved and %v needed, want %v and the last of them", tt.name, rec.saved, rec.needed, tt.want)
		}
	}
}

func TestStateDoesNotChangeAfterTheOrderToStop(t *testing.T) {
	s, rec := savingAlone(t)
	if err := s.replaceState(stateAt(3)); err != nil {
		t.Fatal(err)
	}

	s.setOrders(Orders{Stop: true})
	s.setOrders(Orders{})
	if err := s.replaceState(stateAt(4)); !errors.Is(err, errStopped) {
		t.Errorf("a change returns %v, want errStopped", err)
	}
	if err := s.saveLast(0, 1); err != nil {
		t.Fatal(err)
	}

	var status Status
	s.describe(&status)
	if !status.Stopped || !slices.Equal(rec.needed, []uint64{3}) {
		t.Errorf("steps %v are saved, and the status is %+v; want a stop after step 3", rec.needed, status)
	}
}

// A state is saved only once, so an urgent checkpoint must not lack its evaluation.
func TestUrgentCheckpointWaitsForItsEvaluation(t *testing.T) {
	s, rec := savingAlone(t)
	s.data = testData(t)
	s.spec.EvalSteps = 3

	s.setOrders(Orders{SaveNow: 2})
	if err := errors.Join(s.replaceState(stateAt(3)), s.saveIfUrgent(0, 1)); err != nil {
		t.Fatal(err)
	}
	if len(rec.saved) > 0 {
		t.Error("the state is saved before its evaluation")
	}

	s.replica.setEvaluation(checkpoint.Eval{Step: s.replica.step()})
	if err := errors.Join(s.saveIfUrgent(0, 1), s.replaceState(stateAt(4)), s.saveIfUrgent(0, 1)); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(rec.saved, []uint64{3}) {
		t.Errorf("steps %v are saved, want 3", rec.saved)
	}
}
