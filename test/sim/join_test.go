package sim

import (
	"strings"
	"testing"
	"time"

	"carillon/internal/testtool"
)

// withSteps returns a job of 8 billion parameters whose steps take stepTime on three machines.
func withSteps(stepTime time.Duration) scaledJob {
	return scaledJob{scale: eightBillion, lanes: 12, laneTime: stepTime / 4, startup: time.Second, nodes: 3}
}

// pauses returns how many rosters have paused for a joiner.
func (w *world) pauses() (n int) {
	for _, r := range w.rosters() {
		if strings.Contains(r.Reason, "the members pause") {
			n++
		}
	}
	return n
}

// The joiner needs 7 s to fetch the gradient sum of one step, and 83 s to fetch the state.
func TestReplacementJoinsALargeJob(t *testing.T) {
	testtool.Long(t)

	for _, tt := range []struct {
		stepTime time.Duration
		pauses   int
	}{
		{stepTime: 3 * time.Second, pauses: 1},
		{stepTime: 7 * time.Second, pauses: 1},
		{stepTime: 11 * time.Second},
	} {
		withSteps(tt.stepTime).simulate(t, func(w *world) {
			w.addMachines(3, oneDevice)
			w.awaitStep(2)

			began := time.Now()
			w.addMachine(oneDevice)
			w.until("a step of four machines", 5*time.Minute, func() bool { return w.judge.records()[w.step()].Nodes == 4 })

			took := time.Since(began)
			lost := took - time.Duration(w.step()-3)*tt.stepTime - tt.stepTime*3/4
			t.Logf("steps of %v: the first common step ends after %.0f s; the members have lost %.0f s",
				tt.stepTime, took.Seconds(), lost.Seconds())
			if lost > 2*time.Minute || w.pauses() != tt.pauses {
				w.errorf("%d pauses, want %d, and at most two minutes lost", w.pauses(), tt.pauses)
			}
			w.checkNoForcedRoster()
		})
	}
}

// Each joiner dies in its pause, and one with a new name replaces it.
func TestDyingJoinersStallTheJobOnce(t *testing.T) {
	testtool.Long(t)

	const stepTime = 7 * time.Second

	withSteps(stepTime).simulate(t, func(w *world) {
		w.addMachines(3, oneDevice)
		w.awaitStep(2)

		began := time.Now()
		for range 3 {
			joiner := w.addMachine(oneDevice)
			w.until("it asks for a pause", 2*time.Minute, func() bool {
				n := joiner.node()
				return n != nil && n.lastHeartbeat().NeedsPause > 0
			})
			sleep(w.ctx, 30*time.Second)
			joiner.losePower()

			// An earlier replacement could use the rest of the pause.
			sleep(w.ctx, 20*time.Second)
		}

		lost := time.Since(began) - time.Duration(w.step()-2)*stepTime
		if w.pauses() != 1 || lost > time.Minute {
			w.errorf("the members have lost %v in %d pauses, want less than a minute in one", lost, w.pauses())
		}
		w.checkNoForcedRoster()
	})
}
