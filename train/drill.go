package train

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

// holdTimeout is how long rank 0 waits for a scripted join. It is generous, because the new node has to start and
// compile the model on a busy machine.
const holdTimeout = 5 * time.Minute

// A drill is a test of fault tolerance that kills and adds nodes at scripted steps. This type makes rank 0, and with
// it the whole job, wait for each added node. Otherwise a short job could end before the node has joined.
type drill struct {
	holdAfter  []uint64 // the steps after which a node is added
	membership *membership
	reporter   Reporter
	changes    *signal

	holding       atomic.Uint64 // the step after which rank 0 is now waiting, or 0
	continueAfter atomic.Uint64 // set to that step when the leader allows rank 0 to continue
}

func (d *drill) setOrders(o Orders) {
	if d.continueAfter.Swap(o.ContinueAfter) != o.ContinueAfter {
		d.changes.wake()
	}
}

// awaitJoiner blocks rank 0 if the drill adds a node after this step. It returns when the next step can
// announce the roster that includes the new node.
func (d *drill) awaitJoiner(ctx context.Context, rank int, step uint64) error {
	if rank != 0 || !slices.Contains(d.holdAfter, step) {
		return nil
	}

	ctx, cancel := context.WithTimeoutCause(ctx, holdTimeout,
		fatal(fmt.Errorf("drill: no node has joined after step %d within %v", step, holdTimeout)))
	defer cancel()

	// Forget any earlier order to continue. It may refer to a planned roster that a forced roster has since
	// replaced, so the leader must give it again.
	d.continueAfter.Store(0)
	d.holding.Store(step)
	defer d.holding.Store(0)
	d.reporter.Changed()

	return d.changes.await(ctx, func() bool {
		if d.continueAfter.Load() != step {
			return false
		}
		planned, ready := d.membership.plan()
		return planned.IsZero() || ready
	})
}

// maybeKill kills this process if a drill is scheduled for the given step and phase.
func (cfg Config) maybeKill(step uint64, during string) {
	if step > 0 && cfg.KillAt == step && cfg.KillDuring == during {
		cfg.Kill()
	}
}
