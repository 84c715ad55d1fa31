package sim

import (
	"sync/atomic"
	"testing"
	"time"

	"carillon/allreduce"
	"carillon/train/roster"
)

// These tests are about a forward pass that runs beside the update (cluster/PROTOCOL.md#the-forward-pass-follows-the-update).

// holdUpdate stops a node's next update after its first bucket, until resume is called.
func (w *world) holdUpdate(n *nodeProcess) (resume func()) {
	var held atomic.Bool
	resumed := make(chan struct{})

	n.onUpdate.Store(new(func() {
		held.Store(true)
		<-resumed
	}))
	w.until("an update is half done", time.Minute, held.Load)

	return func() { close(resumed) }
}

func TestAForwardPassBesideTheUpdateChangesNoBit(t *testing.T) {
	runUndisturbed(t)
	if streamed.last.Hashes != bucketed.last.Hashes {
		t.Errorf("the result is %+v, but %+v without the overlap", streamed.last.Hashes, bucketed.last.Hashes)
	}
}

func TestNoGradientLeavesAfterAFailedHashCheck(t *testing.T) {
	scenario(t, usual, func(w *world) {
		w.judge.expectWrongSteps()
		n := w.train(streamed, 2, "save_steps: 0\n", 3)[0].node()

		mustNotSend := exchangeHook(func(step uint64, hop allreduce.Hop, _ [][]byte) {
			w.errorf("%v sends %v of step %d after an update of damaged weights", n.ID, hop, step)
			n.kill()
		})
		n.onUpdate.Store(new(func() {
			if hasFlipped := n.fault.Load() == fault(""); hasFlipped {
				n.onExchange.Store(&mustNotSend)
			}
		}))
		n.fault.Store(flipsABit)

		w.awaitEnd("a", time.Hour)
		w.checkResult("a", streamed)
		if n.onExchange.Load() == nil {
			w.errorf("no bit has flipped")
		}
	})
}

func TestNoCheckpointHasHalfAnUpdate(t *testing.T) {
	scenario(t, usual, func(w *world) {
		n := w.train(streamed, 1, "save_steps: 0\n", 3)[0].node()
		resume := w.holdUpdate(n)
		sleep(w.ctx, 2*time.Second) // Wait for a heartbeat with the current step.
		want := w.step() + 1

		w.after(5*time.Second, resume)
		w.noticeAll()
		if got := w.bucket.latest("a").Step; got != want {
			w.errorf("step %d is saved, want %d", got, want)
		}

		w.addMachine()
		w.awaitEnd("a", time.Hour)
		w.checkResult("a", streamed)
	})
}

func TestNoJoinerGetsHalfAnUpdate(t *testing.T) {
	scenario(t, usual, func(w *world) {
		machines := w.train(streamed, 2, "", 3)
		n := machines[0].node()
		other := machines[1].node()

		servesState := func() bool {
			answer, err := other.Request(w.ctx, roster.Member{ID: n.ID}, "state", []byte(`{"from": 0, "to": 600}`))
			return err == nil && len(answer) > 12*modelSize
		}

		resume := w.holdUpdate(n)
		if servesState() {
			w.errorf("%v serves its state in the middle of an update", n.ID)
		}

		resume()
		w.until("it serves its state again", time.Minute, servesState)
	})
}
