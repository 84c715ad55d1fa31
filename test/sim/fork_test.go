package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// This file is about forks, and about gradients that are not finite.

func TestAForkWithoutCheckpointsDoesNotStartFromScratch(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.mustSubmit("a", forked, "")
		w.deleteCheckpoints("a")
		w.addMachine()

		if end := w.awaitEnd("a", time.Hour); !strings.Contains(end.Error, forkHasNoStart) {
			w.errorf("the job has ended with %+v", end)
		}

		w.mustSubmit("a", forked, "")
		w.awaitEnd("a", time.Hour)
		w.checkResult("a", forked)
	})
}

// A faulty device may force a fork to go back to its start.
func TestAForkKeepsItsFirstCheckpoint(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.train(forked, 1, "save_steps: 1\nsave_total_limit: 1\n", 0)
		w.awaitEnd("a", time.Hour)

		if !w.bucket.hasCheckpoint("a", plain.last.Step) {
			w.errorf("the store has %q", w.bucket.keys("a/"))
		}
	})
}

func TestANaNOfADeviceChangesNoBit(t *testing.T) {
	for _, f := range []fault{returnsNaN, returnsNaNOnce} {
		for nodes := 1; nodes <= 2; nodes++ {
			t.Run(fmt.Sprintf("%s on one of %d nodes", f, nodes), func(t *testing.T) {
				scenario(t, usual, func(w *world) {
					faulty := w.train(plain, nodes, "min_nodes: 1\n", 5)[0]
					faulty.node().fault.Store(f)
					w.addMachine()

					w.awaitEnd("a", time.Hour)
					w.checkResult("a", plain)
					if got := w.isQuarantined(faulty.name); got != (f == returnsNaN) {
						w.errorf("%s is quarantined: %v", faulty.name, got)
					}
				})
			})
		}
	}
}
