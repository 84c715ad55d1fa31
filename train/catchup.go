package train

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"

	"carillon/checkpoint"
	"carillon/job"
	"carillon/train/roster"
)

// catchUp brings this node to the step of the given members, which are all at to's step. It
// applies the sums that this node missed if the members still have them. Otherwise it
// fetches their full state.
func (t *Trainer) catchUp(ctx context.Context, from []roster.Member, to Hello) error {
	before := t.state.Step
	err := t.replayMissedSums(ctx, from, to)
	if errors.Is(err, errNotKept) {
		t.locked(func() { t.rosters.following.Roster = job.RosterNumber{} }) // heartbeats say that it is behind: this takes long
		err = t.replaceState(func(into State) (State, [32]byte, error) { return t.fetcher.fetchState(ctx, from, into) })
	}
	if err != nil {
		return fmt.Errorf("catch up from step %d to %d: %w", before, to.Step, err)
	}
	digest := hex.EncodeToString(t.state.Digest[:])
	if t.state.Step == to.Step && digest != to.Digest {
		return fatal(&DivergenceError{Step: to.Step, A: t.cfg.Self, B: to.Node, DigestA: digest, DigestB: to.Digest})
	}
	t.locked(t.wake)
	t.cfg.Reporter.Changed()
	t.cfg.Log.Info("caught up", "from", before, "step", t.state.Step)
	return nil
}

// replayMissedSums fetches and applies one finished sum after another. Each is verified:
// it must lead to the digest that the others have.
func (t *Trainer) replayMissedSums(ctx context.Context, from []roster.Member, to Hello) error {
	if t.state.isEmpty() {
		return errNotKept
	}
	for t.state.Step < to.Step {
		at, canonical, err := t.fetcher.fetchSum(ctx, from, t.state.Step+1)
		if err != nil {
			return err
		}
		sum, err := t.updater.parseSum(at.step, canonical)
		if err != nil {
			return err
		}
		if err := t.changeState(func() error { return t.replay(sum, to.Node, at) }); err != nil {
			return err
		}
	}
	return nil
}

// replay applies a sum with which another node has come to the state of a proof.
func (t *Trainer) replay(sum *gradientSum, other job.NodeID, at proof) error {
	rec, err := t.optimizerStep(sum)
	if err != nil {
		return err
	}
	if theirs := hex.EncodeToString(at.digest[:]); rec.Digest != theirs {
		return fatal(&DivergenceError{Step: rec.Step, A: t.cfg.Self, B: other, DigestA: rec.Digest, DigestB: theirs})
	}
	t.recordMissedStep(rec)
	return nil
}

// recordMissedStep keeps the record of a step that other nodes ran, in case they died
// before they reported it. A node that only follows reports none before it has joined.
func (t *Trainer) recordMissedStep(rec Record) {
	if t.isMember(t.cfg.Self) {
		t.report()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	rec.Roster, rec.Nodes = t.rosters.current.Number, len(t.rosters.current.Members)
	t.orders.record = &rec
}

// restore replaces this node's state by the newest checkpoint, which is from step saved or a later one.
func (t *Trainer) restore(ctx context.Context, saved uint64) error {
	t.fetcher.partial = nil // it is in the same memory
	err := t.replaceState(func(into State) (s State, hash [32]byte, err error) {
		if s, err = t.cfg.Restore(ctx, into, func() { t.work.Add(1) }); err != nil {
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
	t.cfg.Log.Info("restored", "step", t.state.Step)
	return t.upload()
}

// replaceState lets fill build another state, with its hash, in the memory of this node's. Meanwhile, and after an error, the
// node's state is empty (docs/internals/protocol.md#a-node-holds-one-state).
func (t *Trainer) replaceState(fill func(into State) (State, [32]byte, error)) error {
	if !t.state.isEmpty() {
		if err := t.setState(t.state.Empty(), [32]byte{}); err != nil {
			return err
		}
	}
	s, hash, err := fill(t.state)
	if err != nil {
		return err
	}
	return t.setState(s, hash)
}

// setState makes s this node's state.
func (t *Trainer) setState(s State, hash [32]byte) error {
	t.locked(func() { t.orders.record = nil }) // the others reported its step long ago
	return t.changeState(func() error {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.useState(s, hash)
		t.wake()
		return nil
	})
}

// useState is the part of setState that a new Trainer needs, too. t.mu is held.
func (t *Trainer) useState(s State, hash [32]byte) {
	t.state = s
	t.stateHash = hash
	t.fetcher.partial = nil
	t.orders.evaluated = s.Step
	t.onDevice = [32]byte{}
	t.orders.savedLocally = min(t.orders.savedLocally, s.Step)
	t.server.publish(s, hash, nil)
	if s.EvalDue {
		t.orders.evaluated = 0
	}
	if s.Eval != nil {
		t.orders.lastEval = *s.Eval
	}
}
