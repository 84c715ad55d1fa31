package train

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

// holdTimeout is how long rank 0 waits for a node that a drill adds. It is generous, because that node has to start
// and compile the model on a busy machine.
const holdTimeout = 5 * time.Minute

// drill makes rank 0 wait for the nodes that a drill, a scripted test of failures and joins, adds to the job.
// Otherwise a short job could end before they have joined.
type drill struct {
	holdAfter  []uint64 // Config.HoldAfter
	membership *membership
	reporter   Reporter
	changes    *signal

	holding       atomic.Uint64 // Status.Holding
	continueAfter atomic.Uint64 // Orders.ContinueAfter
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
