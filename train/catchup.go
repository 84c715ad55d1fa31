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

// catchUp brings the replica to a later step without computing a gradient: with the sums that it has missed, with the state of
// other nodes, or from a checkpoint. Only the trainer's goroutine uses it.
type catchUp struct {
	self       job.NodeID
	replica    *replica
	saving     *saving
	membership *membership
	fetcher    *fetcher
	load       func(ctx context.Context, into State, received func()) (State, error) // Config.Restore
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

// withWaitingMembers catches up with the newest members of r, who run no step until this node has.
func (c *catchUp) withWaitingMembers(ctx context.Context, r roster.Roster, hellos []Hello) error {
	newest, from := newestMembers(r, hellos)
	c.fetcher.dropSlicesAfter(newest.Step)

	return c.with(ctx, from, newest)
}

// with brings this node to the step of the given members, which are all at to's step. It
// applies the sums that this node missed if the members still have them. Otherwise it
// fetches their full state.
func (c *catchUp) with(ctx context.Context, from []roster.Member, to Hello) error {
	before := c.replica.step()

	err := c.replayMissedSums(ctx, from, to)
	if errors.Is(err, errNotKept) {
		c.membership.fallBehind() // this takes long
		err = c.replaceState(func(into State) (State, [32]byte, error) { return c.fetcher.fetchState(ctx, from, into) })
	}
	if err != nil {
		return fmt.Errorf("catch up from step %d to %d: %w", before, to.Step, err)
	}

	state := c.replica.state
	if state.Step == to.Step && state.hexDigest() != to.Digest {
		return fatal(&DivergenceError{Step: to.Step, A: c.self, B: to.Node, DigestA: state.hexDigest(), DigestB: to.Digest})
	}

	c.reporter.Changed()
	c.log.Info("caught up", "from", before, "step", state.Step)
	return nil
}

// replayMissedSums fetches and applies one finished sum after another. Each is verified:
// it must lead to the digest that the others have.
func (c *catchUp) replayMissedSums(ctx context.Context, from []roster.Member, to Hello) error {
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

// replay applies a sum with which another node has come to the state of a proof.
func (c *catchUp) replay(sum *gradientSum, other job.NodeID, at proof) error {
	rec, err := c.replica.optimizerStep(sum, nil)
	if err != nil {
		return err
	}
	if theirs := hex.EncodeToString(at.digest[:]); rec.Digest != theirs {
		return fatal(&DivergenceError{Step: rec.Step, A: c.self, B: other, DigestA: rec.Digest, DigestB: theirs})
	}

	// The nodes that ran this step may have died before they reported it. A node that only follows reports no step
	// before it has joined.
	current := c.membership.roster()
	if current.Has(c.self) {
		c.replica.report()
	}
	rec.Roster = current.Number
	rec.Nodes = len(current.Members)
	c.replica.setRecord(&rec)

	return nil
}

// restore replaces this node's state by the newest checkpoint, which is from step saved or a later one.
func (c *catchUp) restore(ctx context.Context, saved uint64) error {
	c.fetcher.partial = nil // it is in the same memory

	err := c.replaceState(func(into State) (s State, hash [32]byte, err error) {
		s, err = c.load(ctx, into, func() { c.fetcher.liveness.work.Add(1) })
		if err != nil {
			return s, hash, err
		}
		if s.Step < saved {
			return s, hash, fmt.Errorf("it is from step %d, expected %d", s.Step, saved)
		}
		return s, checkpoint.StateHash(s.W, s.M, s.V), nil
	})
	if err != nil {
		return fmt.Errorf("restore the newest checkpoint: %w", err)
	}

	c.log.Info("restored", "step", c.replica.step())
	return nil
}

// replaceState lets fill build another state, with its hash, in the memory of this node's. Meanwhile, and after an error, the
// node's state is empty (cluster/PROTOCOL.md#a-node-holds-one-state).
func (c *catchUp) replaceState(fill func(into State) (State, [32]byte, error)) error {
	c.replica.setRecord(nil) // the others reported its step long ago

	if old := c.replica.state; !old.isEmpty() {
		if err := c.saving.replaceState(old.Empty(), [32]byte{}); err != nil {
			return err
		}
	}

	state, hash, err := fill(c.replica.state)
	if err != nil {
		return err
	}
	return c.saving.replaceState(state, hash)
}
