package sim

import (
	"testing"
	"time"

	"carillon/internal/testtool"
)

// onA10G returns a job of 8 billion parameters whose steps take 23 s on eight machines with one A10G each.
func onA10G(nodes int) scaledJob {
	return scaledJob{scale: eightBillion, lanes: 32, laneTime: 5675 * time.Millisecond, startup: time.Second, nodes: nodes}
}

// All machines get a notice, one after the other. One machine alone needs 83 s for the checkpoint.
func TestStaggeredNoticesSave(t *testing.T) {
	testtool.Long(t)

	const notice = 30 * time.Second
	for _, tt := range []struct {
		machines int
		apart    time.Duration
		intoStep time.Duration // when the first notice comes
	}{
		{machines: 8, apart: 5 * time.Second, intoStep: 8 * time.Second},
		{machines: 8, apart: 10 * time.Second, intoStep: 14 * time.Second},
		{machines: 4, apart: 15 * time.Second, intoStep: 20 * time.Second}, // the first machine goes while the update waits
	} {
		onA10G(tt.machines).simulate(t, func(w *world) {
			all := w.addMachines(tt.machines, oneDevice)
			w.awaitStep(1)
			sleep(w.ctx, tt.intoStep)

			for _, m := range all {
				m.notice(notice)
				sleep(w.ctx, tt.apart)
			}
			sleep(w.ctx, notice)

			if w.bucket.latest("a").Step == 0 {
				w.errorf("%d notices, %v apart: the step before them is lost", tt.machines, tt.apart)
			}
		})
	}
}
