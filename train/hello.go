package train

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"carillon/job"
	"carillon/train/roster"
)

// Protocol is the version of the messages between trainers. Nodes with different versions
// do not train together.
const Protocol = 5

// Hello is what a node tells the other members of a roster about itself. A node says hello
// on a roster only after all sums of older rosters have ended on it. From then on its step
// rises only by catching up, for which it may first fall to 0.
type Hello struct {
	Protocol  int              `json:"protocol"`
	Node      job.NodeID       `json:"node"`
	Roster    job.RosterNumber `json:"roster"`
	Identity  string           `json:"identity"`
	Step      uint64           `json:"step"`
	Digest    string           `json:"digest"`    // "": its state is empty
	Evaluated uint64           `json:"evaluated"` // last step with a finished evaluation
	Final     uint64           `json:"final"`     // the job's last step, as far as this node knows
	Saved     uint64           `json:"saved"`     // step of the newest checkpoint, as far as this node knows
	Work      uint64           `json:"work"`      // rises while it fetches a state, or computes
}

// hasState reports whether a node has answered, and its state is not empty.
func (h Hello) hasState() bool { return h.Digest != "" }

// checkCompatible returns an error if two members cannot train together.
func checkCompatible(a, b Hello) error {
	switch {
	case a.Protocol != b.Protocol:
		return fmt.Errorf("%v speaks protocol %d, %v protocol %d; run one version of carillon on all nodes",
			a.Node, a.Protocol, b.Node, b.Protocol)
	case a.Identity != b.Identity:
		return fmt.Errorf(
			"%v and %v have different recipes, base models or data (identities %.16s and %.16s); start them with the same ones",
			a.Node, b.Node, a.Identity, b.Identity)
	case a.Step == b.Step && a.Digest != b.Digest && a.hasState() && b.hasState():
		return &DivergenceError{Step: a.Step, A: a.Node, B: b.Node, DigestA: a.Digest, DigestB: b.Digest}
	}
	return nil
}

// DivergenceError says that two nodes have different digests at the same step. One of them
// has computed a wrong result, so the job ends.
type DivergenceError struct {
	Step             uint64
	A, B             job.NodeID
	DigestA, DigestB string
}

func (e *DivergenceError) Error() string {
	return fmt.Sprintf("step %d has digest %.16s on %v and %.16s on %v: one of the two machines computes wrong results or has bad memory",
		e.Step, e.DigestA, e.A, e.DigestB, e.B)
}

// hello returns this node's hello on a roster.
func (t *Trainer) hello(n job.RosterNumber) Hello {
	t.mu.Lock()
	defer t.mu.Unlock()
	return Hello{
		Protocol:  Protocol,
		Node:      t.cfg.Self,
		Roster:    n,
		Identity:  t.cfg.Identity,
		Step:      t.state.Step,
		Digest:    t.state.hexDigest(),
		Evaluated: t.orders.evaluated,
		Final:     t.orders.final,
		Saved:     t.orders.saved,
		Work:      t.work.Load(),
	}
}

// exchangeHellos sends this node's hello to all other members at once, and returns theirs
// by rank. A member that does not answer has the zero Hello and an error.
func (t *Trainer) exchangeHellos(ctx context.Context, r roster.Roster, timeout time.Duration) (answers []Hello, errs []error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	mine, err := json.Marshal(t.hello(r.Number))
	if err != nil {
		panic(fmt.Sprintf("train: encode a hello as JSON: %v", err))
	}
	answers, errs = make([]Hello, len(r.Members)), make([]error, len(r.Members))
	var wg sync.WaitGroup
	for i, m := range r.Members {
		if m.ID == t.cfg.Self {
			continue
		}
		wg.Go(func() {
			b, err := t.cfg.Links.Request(ctx, m, verbHello, mine)
			if err == nil {
				err = json.Unmarshal(b, &answers[i])
			}
			errs[i] = err
			if err != nil {
				answers[i] = Hello{}
			}
		})
	}
	wg.Wait()
	t.requestRosters(answers)
	return answers, errs
}

// requestRosters sends a heartbeat at once if a peer names a roster that this node does not
// know. The answer brings the roster.
func (t *Trainer) requestRosters(answers []Hello) {
	for _, h := range answers {
		t.mu.Lock()
		behind := t.orders.lastAsked.Less(h.Roster) && t.rosters.forced.Number.Less(h.Roster) && t.rosters.planned.Number.Less(h.Roster)
		if behind {
			t.orders.lastAsked = h.Roster
		}
		t.mu.Unlock()
		if behind {
			t.cfg.Reporter.Changed()
		}
	}
}

// answerHello handles another node's hello and answers with this node's. Only members of
// the current roster, or of one that follows, can change what this node does.
func (t *Trainer) answerHello(from job.NodeID, payload []byte) ([]byte, error) {
	var h Hello
	if err := json.Unmarshal(payload, &h); err != nil {
		return nil, fmt.Errorf("hello from %v: %w", from, err)
	}
	if h.Node != from {
		return nil, fmt.Errorf("hello from %v: it names %v", from, h.Node)
	}
	t.mu.Lock()
	if !t.rosters.current.Has(from) && !t.rosters.planned.Has(from) && !t.rosters.forced.Has(from) {
		number := t.rosters.current.Number
		t.mu.Unlock()
		return json.Marshal(t.hello(number))
	}
	if old := t.hellos[from]; old != h {
		t.hellos[from] = h
		t.wake()
	}
	switch {
	case t.rosters.cancelRoster == nil:
	case t.rosters.synchronized && t.isAhead(h):
		// That member will not take part in the current sum
		// (docs/internals/protocol.md#v8-a-later-hello-wins).
		t.abortRoster(fmt.Errorf("%v is already at step %d: %w", from, h.Step, errLost))
	case t.hasMovedOn(h):
		t.abortRoster(fmt.Errorf("%v is at step %d and has switched to roster %v: %w", from, h.Step, h.Roster, errLost))
	}
	number := t.rosters.current.Number
	t.mu.Unlock()
	t.requestRosters([]Hello{h})
	return json.Marshal(t.hello(number))
}

// isAhead reports whether h is from a member of the current roster, on that roster, and at a
// higher step than this node. t.mu is held.
func (t *Trainer) isAhead(h Hello) bool {
	return h.Roster == t.rosters.current.Number && h.Step > t.state.Step && t.rosters.current.Has(h.Node)
}

// hasMovedOn reports whether a member has left for a later roster before the end of the
// current sum. Then this node cannot finish the sum either. (A member that finished it has
// sent everything that the others need.) t.mu is held.
func (t *Trainer) hasMovedOn(h Hello) bool {
	return t.rosters.current.Has(h.Node) && t.rosters.current.Number.Less(h.Roster) && h.Step <= t.state.Step
}
