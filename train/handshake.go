package train

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"

	"carillon/internal/timeouts"
	"carillon/job"
	"carillon/train/roster"
)

// Protocol is the version of the messages between trainers. Nodes with different versions
// do not train together.
const Protocol = 7

// handshake is the message in which a node describes itself to the other members of a roster. A node sends it only
// after its all-reduces on older rosters have ended, so none of them can advance Step afterwards. Until training
// resumes, Step changes only if the node catches up. It is 0 while the node fetches or restores a whole state.
type handshake struct {
	Protocol  int              `json:"protocol"`
	Node      job.NodeID       `json:"node"`
	Roster    job.RosterNumber `json:"roster"`
	Identity  string           `json:"identity"`
	Step      uint64           `json:"step"`
	Digest    string           `json:"digest"`    // "" if the node's state is empty
	Evaluated uint64           `json:"evaluated"` // last step whose evaluation on the validation set has finished
	Final     uint64           `json:"final"`     // the job's last step, as far as this node knows
	Saved     uint64           `json:"saved"`     // step of the newest checkpoint, as far as this node knows
	Work      uint64           `json:"work"`      // counter that rises while the node fetches or computes

	// DialBack is the address of a joining node that asks the receiver to connect to it.
	DialBack string `json:"dial_back,omitempty"`
}

// hasState reports whether a node has answered, and its state is not empty.
func (h handshake) hasState() bool { return h.Digest != "" }

// checkCompatible returns an error if two members cannot train together.
func checkCompatible(a, b handshake) error {
	switch {
	case a.Protocol != b.Protocol:
		return fmt.Errorf("%v speaks protocol %d, %v protocol %d; run one version of carillon on all nodes",
			a.Node, a.Protocol, b.Node, b.Protocol)
	case a.Identity != b.Identity:
		return fmt.Errorf(
			"%v and %v have different recipes, base models or data (identities %.16s and %.16s); start them with the same ones",
			a.Node, b.Node, a.Identity, b.Identity)
	case a.Step == b.Step && a.Digest != b.Digest && a.hasState() && b.hasState():
		return &divergenceError{Step: a.Step, A: a.Node, B: b.Node, DigestA: a.Digest, DigestB: b.Digest}
	}
	return nil
}

// divergenceError says that two nodes have different digests at the same step. One of them
// has computed a wrong result, so the job ends.
type divergenceError struct {
	Step             uint64
	A, B             job.NodeID
	DigestA, DigestB string
}

func (e *divergenceError) Error() string {
	return fmt.Sprintf("step %d has digest %.16s on %v and %.16s on %v: one of the two machines computes wrong results or has bad memory",
		e.Step, e.DigestA, e.A, e.DigestB, e.B)
}

// handshaker exchanges handshakes with other nodes. It has no state of its own, and is safe for concurrent use.
type handshaker struct {
	job        job.ID
	self       job.NodeID
	identity   string
	links      Links
	reporter   Reporter
	replica    *replica
	saving     *saving
	membership *membership
	liveness   *liveness
	dialBacks  chan roster.Member // the joining nodes that ask to be dialed
}

// handshake returns this node's handshake on a roster.
func (hs *handshaker) handshake(n job.RosterNumber) handshake {
	marks := hs.saving.current()
	now := hs.replica.confirmed()

	return handshake{
		Protocol:  Protocol,
		Node:      hs.self,
		Roster:    n,
		Identity:  hs.identity,
		Step:      now.state.Step,
		Digest:    now.state.hexDigest(),
		Evaluated: now.evaluated,
		Final:     marks.final,
		Saved:     marks.saved,
		Work:      hs.liveness.work.Load(),
	}
}

// at returns the job, roster, step and node ID with which logs and errors are labeled.
func (hs *handshaker) at(r roster.Roster) job.Location {
	return job.Location{Job: hs.job, Roster: r.Number, Step: hs.replica.step(), Node: hs.self}
}

// exchange sends this node's handshake to all other members at once, and returns theirs
// by rank. A member that does not answer has the zero handshake.
func (hs *handshaker) exchange(ctx context.Context, r roster.Roster, mine handshake) (answers []handshake) {
	ctx, cancel := context.WithTimeout(ctx, timeouts.Network)
	defer cancel()

	payload, err := json.Marshal(mine)
	if err != nil {
		panic(fmt.Sprintf("train: encode a handshake as JSON: %v", err))
	}

	answers = make([]handshake, len(r.Members))
	var wg sync.WaitGroup
	for i, m := range r.Members {
		if m.ID == hs.self {
			continue
		}

		wg.Go(func() {
			b, err := hs.links.Request(ctx, m, verbHandshake, payload)
			if err != nil {
				return
			}

			if err := json.Unmarshal(b, &answers[i]); err != nil {
				answers[i] = handshake{}
			}
		})
	}
	wg.Wait()

	for _, h := range answers {
		hs.requestRoster(h.Roster)
	}
	return answers
}

// requestRoster triggers an immediate heartbeat if this node has not yet received roster n. The leader's reply to
// the heartbeat contains the roster.
func (hs *handshaker) requestRoster(n job.RosterNumber) {
	if isNew := hs.membership.noteRosterNumber(n); isNew {
		hs.reporter.Changed()
	}
}

// answer handles another node's handshake and answers with this node's.
func (hs *handshaker) answer(from job.NodeID, payload []byte) ([]byte, error) {
	var h handshake
	if err := json.Unmarshal(payload, &h); err != nil {
		return nil, fmt.Errorf("handshake from %v: %w", from, err)
	}
	if h.Node != from {
		return nil, fmt.Errorf("handshake from %v: it names %v", from, h.Node)
	}

	if h.DialBack != "" {
		select {
		case hs.dialBacks <- roster.Member{ID: from, Addr: h.DialBack}:
		default: // The node asks again.
		}
	}

	if known := hs.membership.hear(h); known {
		hs.requestRoster(h.Roster)
	}
	return json.Marshal(hs.handshake(hs.membership.roster().Number))
}

// adopt learns from the members' handshakes what this node may have missed while it was behind: the job's last
// step, the newest checkpoint, and whether an evaluation must be repeated.
func (hs *handshaker) adopt(others []handshake) {
	for _, h := range others {
		if h.Node != "" {
			hs.saving.learn(h.Final, h.Saved)
			hs.replica.repeatEvaluationAfter(h.Evaluated)
		}
	}
}
