package train

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"

	"carillon/checkpoint"
	"carillon/job"
	"carillon/train/roster"
)

// catchUp brings the replica to a later step without computing a gradient. It replays missed gradient sums,
// fetches the state of other nodes, or restores a checkpoint. Only the trainer's goroutine uses it.
type catchUp struct {
	self       job.NodeID
	replica    *replica
	saving     *saving
	membership *membership
	fetcher    *fetcher
	load       func(ctx context.Context, into State, received func()) (State, error) // loads the newest checkpoint
	reporter   Reporter
	log        *slog.Logger
}

func newCatchUp(cfg Config, s *saving, m *membership, l *liveness, activity *Activity) *catchUp {
	return &catchUp{
		self:       cfg.Self,
		replica:    s.replica,
		saving:     s,
		membership: m,
		fetcher: &fetcher{
			links:     cfg.Links,
			updater:   s.replica.updater,
			liveness:  l,
			activity:  activity,
			sliceSize: cmp.Or(cfg.Limits.SliceSize, maxSlice),
			applyTime: cfg.Limits.ApplyTime,
		},
		load:     cfg.Restore,
		reporter: cfg.Reporter,
		log:      cfg.Log,
	}
}

// withWaitingMembers catches up with the members of r that are furthest ahead. It is for a node that is itself a
// member of r, so the others run no steps meanwhile.
func (c *catchUp) withWaitingMembers(ctx context.Context, r roster.Roster, handshakes []handshake) error {
	newest, from := newestMembers(r, handshakes)
	c.fetcher.dropSlicesAfter(newest.Step)

	return c.withMembers(ctx, from, newest)
}

// withMembers brings this node to target.Step, which the given members have reached. It replays the missed
// gradient sums if the members still have them, and otherwise fetches their full state.
func (c *catchUp) withMembers(ctx context.Context, from []roster.Member, target handshake) error {
	startStep := c.replica.step()

	err := c.replayMissedSums(ctx, from, target)
	if errors.Is(err, errNotKept) {
		// Fetching the full state takes a long time, so tell the leader not to expect this node soon.
		c.membership.fallBehind()
		err = c.replaceState(func(into State) (State, checkpoint.Checksums, error) {
			return c.fetcher.fetchState(ctx, from, into)
		})
	}
	if err != nil {
		return fmt.Errorf("catch up from step %d to %d: %w", startStep, target.Step, err)
	}

	state := c.replica.state
	if state.Step == target.Step && state.hexDigest() != target.Digest {
		return fatal(&divergenceError{Step: target.Step, A: c.self, B: target.Node, DigestA: state.hexDigest(), DigestB: target.Digest})
	}

	c.reporter.Changed()
	c.log.Info("caught up", "from", startStep, "step", state.Step)
	return nil
}

// replayMissedSums fetches and applies the gradient sums of the missed steps, in order. It returns errNotKept if
// the members no longer have them, or if this node has no state to apply them to.
func (c *catchUp) replayMissedSums(ctx context.Context, from []roster.Member, to handshake) error {
	if c.replica.state.isEmpty() {
		return errNotKept
	}

	return c.fetcher.eachSum(ctx, from, c.replica.step()+1, to.Step, func(fetched fetchedSum) error {
		sum, err := c.fetcher.parse(fetched)
		if err != nil {
			return err
		}
		return c.saving.changeState(func() error { return c.replay(sum, to.Node, fetched.at) })
	})
}

// replay applies a fetched gradient sum, and checks that it leads to the other node's digest, at.digest.
func (c *catchUp) replay(sum *gradientSum, other job.NodeID, at proof) error {
	rec, err := c.replica.stepOnHost(sum, nil)
	if err != nil {
		return err
	}
	if theirs := hex.EncodeToString(at.digest[:]); rec.Digest != theirs {
		return fatal(&divergenceError{Step: rec.Step, A: c.self, B: other, DigestA: rec.Digest, DigestB: theirs})
	}

	// The metrics of the previous step are still pending, and are about to be replaced. Report them, because the
	// nodes that ran that step may have died before they could. Only members report steps to the leader.
	current := c.membership.roster()
	if current.Has(c.self) {
		c.replica.report()
	}
	rec.Roster = current.Number
	rec.Nodes = len(current.Members)
	c.replica.setRecord(&rec)

	return nil
}

// restore replaces this node's state by the newest checkpoint. It fails if that checkpoint is older than minStep.
func (c *catchUp) restore(ctx context.Context, minStep uint64) error {
	c.fetcher.partial = nil // The checkpoint overwrites the memory of a partly fetched state.

	err := c.replaceState(func(into State) (s State, checksums checkpoint.Checksums, err error) {
		s, err = c.load(ctx, into, func() { c.fetcher.liveness.work.Add(1) })
		if err != nil {
			return s, checksums, err
		}
		if s.Step < minStep {
			return s, checksums, fmt.Errorf("it is from step %d, expected %d", s.Step, minStep)
		}
		return s, s.checksums(), nil
	})
	if err != nil {
		return fmt.Errorf("restore the newest checkpoint: %w", err)
	}

	c.log.Info("restored", "step", c.replica.step())
	return nil
}

// replaceState calls fill to build a new state in the memory of the current one. fill also returns the state's
// checksums. While it runs, and after an error, the node's state is empty (cluster/PROTOCOL.md#a-node-holds-one-state).
func (c *catchUp) replaceState(fill func(into State) (State, checkpoint.Checksums, error)) error {
	// The metrics of the old state's last step may still be waiting to be reported. Drop them: the nodes that went
	// on from that step have reported it already.
	c.replica.setRecord(nil)

	if old := c.replica.state; !old.isEmpty() {
		if err := c.saving.replaceState(old.emptied(), checkpoint.Checksums{}); err != nil {
			return err
		}
	}

	state, checksums, err := fill(c.replica.state)
	if err != nil {
		return err
	}
	return c.saving.replaceState(state, checksums)
}
