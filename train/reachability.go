package train

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"carillon/internal/timeouts"
	"carillon/job"
	"carillon/train/roster"
)

// A node joins only if it can connect to every member, and every member to it. Otherwise the next roster would fail, and the
// members would lose a timeout. Its handshakes prove the first direction. For the second, they ask the members to dial back.

// maxDialBacks limits the nodes that a member dials back at the same time. The others ask again.
const maxDialBacks = 64

// dialBack answers the requests of joining nodes to be dialed, until ctx ends.
func dialBack(ctx context.Context, links Links, requests <-chan roster.Member) {
	var dials errgroup.Group
	dials.SetLimit(maxDialBacks)
	var isDialing sync.Map // has the ID of each node that is being dialed

	for {
		select {
		case <-ctx.Done():
			_ = dials.Wait() // The joining nodes notice the failures themselves.
			return

		case joiner := <-requests:
			dials.TryGo(func() error {
				if _, isRepeated := isDialing.LoadOrStore(joiner.ID, true); isRepeated {
					return nil
				}
				defer isDialing.Delete(joiner.ID)

				ctx, cancel := context.WithTimeout(ctx, timeouts.Network)
				defer cancel()
				_, err := links.Request(ctx, joiner, verbDialBack, nil)
				return err
			})
		}
	}
}

// reachability records which connections work between a joining node and the members. It is safe for concurrent use.
type reachability struct {
	mu      sync.Mutex // guards members
	members map[job.NodeID]*connectivity
}

// connectivity describes both directions between a joining node and one member.
type connectivity struct {
	outbound  silence // of the member, after the node's handshakes
	inbound   silence // of the member, after a request to dial back that it has received
	hasDialed bool
}

// reset begins to test the connections to the members of r.
func (c *reachability) reset(r roster.Roster, self job.NodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.members = map[job.NodeID]*connectivity{}
	for _, m := range r.Members {
		if m.ID != self {
			c.members[m.ID] = &connectivity{}
		}
	}
}

// answerDialBack records that a member has reached this node.
func (c *reachability) answerDialBack(from job.NodeID, _ []byte) ([]byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if m := c.members[from]; m != nil {
		m.hasDialed = true
	}
	return nil, nil
}

// update records the answers to a round of handshakes. It returns the connections that have failed for too long, and reports whether
// all are known to work.
func (c *reachability) update(r roster.Roster, sent time.Time, answers []handshake) (failed Following, allWork bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	allWork = true
	for rank, member := range r.Members {
		m := c.members[member.ID]
		if m == nil {
			continue // This is the node itself.
		}

		hasAnswered := answers[rank].Node != ""
		m.outbound.update(sent, hasAnswered)
		m.inbound.update(time.Now(), m.hasDialed || !hasAnswered)
		allWork = allWork && hasAnswered && m.hasDialed

		if m.outbound.isLong() {
			failed.Unreachable = append(failed.Unreachable, member.ID)
		}
		if m.inbound.isLong() {
			failed.UnreachableFrom = append(failed.UnreachableFrom, member.ID)
		}
	}
	return failed, allWork
}
