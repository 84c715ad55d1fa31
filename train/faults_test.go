package train

import (
	"errors"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"carillon/allreduce"
	"carillon/engine"
	"carillon/engine/enginetest"
	"carillon/internal/testtool"
	"carillon/train/roster"
)

// An all-reduce fails after the devices have added up their lanes, so the repeated step must compute them again.
func TestLanesThatADeviceHasAddedUpAreComputedAgain(t *testing.T) {
	want := oneNodeOutcome(t)
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		for _, name := range []string{"n1", "n2", "n3"} {
			s.start(name, func(c *Config) { c.Model.QuantizesOnDevice = true })
		}

		s.faultAt("n3", 6, allreduce.Hop{Phase: allreduce.PhaseReduce}, true)
		s.repair()
		s.checkOutcome(want)
	})
}

// slowSaver stores in place, which takes a minute.
type slowSaver struct{ Saver }

func (slowSaver) Release(func()) { time.Sleep(time.Minute) }

// The order to stop comes while the update waits for the state to be stored. Then that state is the last one.
func TestStopWhileALargeStateIsStoredEndsWithThatState(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		m := s.start("n1", func(c *Config) { c.Saver = slowSaver{c.Saver} })
		s.offer(s.roster(roster.Forced, m))
		s.every(time.Second, "step 2", m.at(2))

		time.Sleep(10 * time.Second)
		s.stop()
		if !slices.Equal(s.saves, []uint64{2}) {
			t.Errorf("steps %v are saved, want 2", s.saves)
		}
	})
}

// A slice from before a sum arrives while that sum is applied to the other slices. It would never get the sum.
func TestSliceIsNotTakenWhileItsSumIsApplied(t *testing.T) {
	state := State{W: make([]float32, 2), M: make([]float32, 2), V: make([]float32, 2)}
	p := newPartialState(state, 1)
	slice := state.encodeSlice(0, 1)

	err := p.add(0, proof{step: 4}, slice)
	p.beginStep()
	err = errors.Join(err, p.add(1, proof{step: 4}, slice))
	p.endStep(proof{step: 5}, true)

	if got := p.missingSlices(); err != nil || !slices.Equal(got, []int{1}) {
		t.Errorf("slices %v are missing, %v; want the second", got, err)
	}
}

// A bit flips in a member's state, which a joiner then fetches.
func TestFetchedStateProvesItself(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		m := s.startAll(2)
		synctest.Wait() // Wait until the nodes have uploaded their parameters.
		m[0].trainer.replica.state.V[7] = 1

		into := m[1].trainer.replica.state.emptied()
		_, _, err := m[1].trainer.catchUp.fetcher.fetchState(t.Context(), s.roster(roster.Forced, m[0]).Members, into)
		if err == nil || !strings.Contains(err.Error(), "is damaged: its checksums are") {
			t.Errorf("got %v, want an error about the state's checksums", err)
		}
	})
}

// Even a node that trains alone finds a flipped bit, in the next update or before it saves.
func TestFlippedBitEndsItsNode(t *testing.T) {
	for _, step := range []uint64{5, 12} {
		testtool.Bubble(t, func(t *testing.T) {
			s := newSystem(t)
			m := s.start("n1", flipABitAfter(step))
			s.offer(s.roster(roster.Forced, m))
			s.join()

			got := m.trainer.Status()
			if !errors.Is(m.err, engine.ErrWrongResults) || got.Step != step || got.Untested != 1 || len(s.saves) > 0 {
				t.Errorf("it has ended with %v at %+v, and saved the steps %v", m.err, got, s.saves)
			}
		})
	}
}

// flipABitAfter returns a Config option that flips a bit of the host's parameters after a step.
func flipABitAfter(step uint64) func(*Config) {
	var uploads uint64

	d := &enginetest.Device{Buckets: engine.Buckets{0, size}}
	d.Before = func(c enginetest.Call) error {
		if c == enginetest.Upload {
			if uploads == step {
				d.Weights[3] = math.Float32frombits(math.Float32bits(d.Weights[3]) ^ 1)
			}
			uploads++
		}
		return nil
	}

	return func(c *Config) { c.Model = enginetest.Model(d.Buckets, d) }
}

// A gradient that is not a number is blamed on the device, not on the learning rate, if the device fails its test.
func TestFaultyDeviceIsBlamedForNaN(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		m := s.start("n1")
		m.wrong = true
		m.nan = 7

		s.offer(s.roster(roster.Forced, m))
		s.join()
		if !errors.Is(m.err, engine.ErrWrongResults) {
			t.Errorf("it has ended with %v", m.err)
		}
	})
}
