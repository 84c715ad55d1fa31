package node

import (
	"context"
	"errors"
	"time"

	"carillon/internal/timeouts"
)

// ErrLeft means that the node has ended early without a failure: it was told to leave and is no longer needed, or
// its job is over.
var ErrLeft = errors.New("left")

// ErrBusy means that the node has ended while something uninterruptible, such as a compilation, is still running.
// The caller must end the process.
var ErrBusy = errors.New("something that cannot be interrupted is still running")

// cancelTimeout is how long a leaving node waits for its work method to return after canceling it.
const cancelTimeout = 300 * time.Millisecond

// workOrLeave runs n.work, and returns when that ends or exitNow is called. A request to leave starts no timeout:
// the node keeps handing over or saving its state until it is done or its machine shuts down
// (cluster/PROTOCOL.md#saving-comes-first).
func (n *node) workOrLeave(ctx context.Context) error {
	done := make(chan error, 1)
	go func() { done <- n.work(ctx) }()

	for {
		select {
		case err := <-done:
			return err
		case why := <-n.cfg.Leave:
			n.leave(why)
		case <-n.exitRequested:
			n.cancelWork(ErrLeft)
			select {
			case err := <-done:
				return errors.Join(ErrLeft, err)
			case <-time.After(cancelTimeout):
				return errors.Join(ErrLeft, ErrBusy)
			}
		}
	}
}

// exitNow ends this node without waiting for its work or its uploads.
func (n *node) exitNow() {
	select {
	case n.exitRequested <- struct{}{}:
	default: // The node is already ending.
	}
}

// leave reports that this node wants to leave. If it cannot train yet, it ends at once.
func (n *node) leave(why string) {
	n.report.mu.Lock()
	n.report.leaving = true
	n.report.askedToLeave = true
	n.report.state = "leaving"
	ready := n.report.trainer != nil
	n.report.mu.Unlock()

	n.log.Info("leaving", "why", why)
	if !ready {
		n.exitNow()
	}
	n.Changed()
}

// noLeaderTimeout is how long a leaving node without unsaved steps waits for a leader.
const noLeaderTimeout = timeouts.Network

// leaveWithoutLeader lets a node that was asked to leave exit without the leader's permission, once no leader has
// replied for noLeaderTimeout. A node with unsaved steps keeps waiting.
func (n *node) leaveWithoutLeader(step uint64) {
	n.report.mu.Lock()
	defer n.report.mu.Unlock()

	r := &n.report
	allSaved := step <= r.savedStep
	if r.askedToLeave && allSaved && time.Since(r.lastReply) > noLeaderTimeout {
		n.exitNow()
	}
}

// ErrRestart means that this node cannot continue, but a new one on the same machine probably can. Command then
// exits with RestartStatus.
var ErrRestart = errors.New("this node must be restarted")

// RestartStatus is the exit status of a node that must be restarted: EX_TEMPFAIL of sysexits.h.
const RestartStatus = 75

// exitForRestart ends this node, so that its parent process restarts it. The node first finishes its checkpoint
// uploads. It reports that it is leaving, so that the leader does not put it in a roster in the meantime.
func (n *node) exitForRestart(why error) {
	n.report.mu.Lock()
	n.report.leaving = true
	n.report.restart = true
	n.report.mu.Unlock()

	n.cancelWork(why)
	n.Changed()
}
