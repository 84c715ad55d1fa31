package train

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// holdTimeout is how long a drill waits for its joiner, which has to start and to compile
// on a busy machine.
const holdTimeout = 5 * time.Minute

// waitForDrillJoiner lets rank 0 wait for the joiner of a drill after this step, if there
// is one. It waits until the next step can announce the joiner's roster. Otherwise a short job could end without the joiner.
func (t *Trainer) waitForDrillJoiner(ctx context.Context, rank int) error {
	after := t.state.Step
	if rank != 0 || !slices.Contains(t.cfg.HoldAfter, after) {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, holdTimeout,
		fatal(fmt.Errorf("drill: no node has joined after step %d within %v", after, holdTimeout)))
	defer cancel()
	t.locked(func() {
		t.orders.holding = after
		t.orders.last.ContinueAfter = 0 // it may be about a plan that a forced roster has replaced
	})
	t.cfg.Reporter.Changed()
	err := t.await(ctx, func() bool {
		return t.orders.last.ContinueAfter == after && (!t.rosters.hasPlan() || t.joinersNear(t.rosters.planned))
	})
	t.locked(func() { t.orders.holding = 0 })
	return err
}

// maybeKill kills this process if a drill wants that in this phase of a step.
func (cfg Config) maybeKill(step uint64, during string) {
	if step > 0 && cfg.KillAt == step && cfg.KillDuring == during {
		cfg.Kill()
	}
}
