package train

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

// holdTimeout is how long a drill waits for its joiner, which has to start and to compile
// on a busy machine.
const holdTimeout = 5 * time.Minute

// drill lets rank 0 wait for the nodes that a drill adds. Otherwise a short job could end without them.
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

	// An earlier order may refer to a planned roster that a forced one has since replaced.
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
