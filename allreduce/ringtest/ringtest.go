// Package ringtest implements allreduce.Mesh in memory. A test can make a given rank fail at a given hop, which is
// one exchange of messages within an all-reduce. There are no sockets and no clock, so a test in a testing/synctest
// bubble runs in virtual time. The function Run is a conformance test for any implementation of Mesh.
package ringtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"carillon/allreduce"
	"carillon/job"
)

// ErrBroken is returned by Exchange if BreakAt has disconnected this rank, or a rank that it waits for.
var ErrBroken = errors.New("link is broken")

// Group is a process group: it connects all ranks of one roster. Add faults before the first exchange.
type Group struct {
	ranks []*rank

	mu        sync.Mutex // guards the fields below
	mailboxes map[mailbox]chan []byte
	fired     int
}

// mailbox names the messages from one rank to another at a hop.
type mailbox struct {
	hop      allreduce.Hop
	from, to int
}

// mailboxSize is the number of messages that a mailbox buffers. Consecutive all-reduces use the same mailboxes, but
// a rank is never more than one all-reduce ahead of another, so with this size a sender never has to wait.
const mailboxSize = 4

// fault is an injected failure. It fires once, when its rank first reaches the hop.
type fault struct {
	hop        allreduce.Hop
	silent     bool                // send and receive nothing from then on
	disconnect bool                // break all links
	corrupt    func([]byte) []byte // change the messages that the rank sends
}

var _ allreduce.Mesh = (*rank)(nil)

// rank is the Mesh of one rank.
type rank struct {
	group  *Group
	number int
	faults []fault       // guarded by group.mu
	broken chan struct{} // closed once its links are broken
	sent   atomic.Int64  // bytes
}

// New returns a group with the given number of ranks.
func New(ranks int) *Group {
	g := &Group{mailboxes: map[mailbox]chan []byte{}}
	for r := range ranks {
		g.ranks = append(g.ranks, &rank{group: g, number: r, broken: make(chan struct{})})
	}
	return g
}

// LoseAt silences the rank from the hop on, as if its network cable was pulled: it sends
// and receives nothing until its context ends.
func (g *Group) LoseAt(rank int, hop allreduce.Hop) *Group {
	return g.add(rank, fault{hop: hop, silent: true})
}

// BreakAt breaks all connections of the rank at the hop, as if its process was killed: this
// rank, and those that wait for it, get ErrBroken at once.
func (g *Group) BreakAt(rank int, hop allreduce.Hop) *Group {
	return g.add(rank, fault{hop: hop, disconnect: true})
}

// CorruptAt replaces each message that the rank sends at the hop by what corrupt returns
// for it.
func (g *Group) CorruptAt(rank int, hop allreduce.Hop, corrupt func([]byte) []byte) *Group {
	return g.add(rank, fault{hop: hop, corrupt: corrupt})
}

func (g *Group) add(rank int, f fault) *Group {
	r := g.ranks[rank]
	r.faults = append(r.faults, f)
	return g
}

// Fired returns how many faults have happened.
func (g *Group) Fired() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.fired
}

// Sent returns how many bytes the rank has sent.
func (g *Group) Sent(rank int) int { return int(g.ranks[rank].sent.Load()) }

// Mesh returns the rank's Mesh.
func (g *Group) Mesh(rank int) allreduce.Mesh { return g.ranks[rank] }

// Meshes returns the Mesh of every rank.
func (g *Group) Meshes() []allreduce.Mesh {
	all := make([]allreduce.Mesh, len(g.ranks))
	for r := range all {
		all[r] = g.Mesh(r)
	}
	return all
}

// Each calls the function do concurrently for all ranks, waits for the calls, and returns their errors by rank.
func Each(meshes []allreduce.Mesh, do func(m allreduce.Mesh) error) []error {
	errs := make([]error, len(meshes))
	var wg sync.WaitGroup
	for r, m := range meshes {
		wg.Go(func() { errs[r] = do(m) })
	}
	wg.Wait()
	return errs
}

func (r *rank) Rank() int { return r.number }
func (r *rank) Size() int { return len(r.group.ranks) }

// ID implements allreduce.Mesh: ranks 0, 1, ... are nodes n1, n2, ...
func (r *rank) ID(rank int) job.NodeID { return job.NodeID(fmt.Sprintf("n%d", rank+1)) }

// Exchange implements allreduce.Mesh, with this rank's faults.
func (r *rank) Exchange(ctx context.Context, hop allreduce.Hop, out [][]byte, from []int, limit int) ([][]byte, error) {
	if len(out) != r.Size() {
		return nil, fmt.Errorf("%d messages for %d ranks", len(out), r.Size())
	}

	select {
	case <-r.broken:
		return nil, ErrBroken
	default:
	}

	f := r.fire(hop)
	switch {
	case f.silent:
		<-ctx.Done()
		return nil, ctx.Err()
	case f.disconnect:
		close(r.broken)
		return nil, ErrBroken
	}

	if err := r.send(ctx, hop, out, f.corrupt); err != nil {
		return nil, err
	}

	in, err := r.receive(ctx, hop, from)
	if err != nil {
		return nil, err
	}

	for sender, msg := range in {
		if len(msg) > limit {
			return nil, &allreduce.PeerError{
				Rank: sender,
				ID:   r.ID(sender),
				Err:  fmt.Errorf("its message has %d bytes, expected at most %d", len(msg), limit),
			}
		}
	}
	return in, nil
}

// fire returns and removes the rank's fault at the hop, if there is one.
func (r *rank) fire(hop allreduce.Hop) fault {
	r.group.mu.Lock()
	defer r.group.mu.Unlock()

	i := slices.IndexFunc(r.faults, func(f fault) bool { return f.hop == hop })
	if i < 0 {
		return fault{}
	}

	f := r.faults[i]
	r.faults = slices.Delete(r.faults, i, i+1)
	r.group.fired++
	return f
}

func (r *rank) send(ctx context.Context, hop allreduce.Hop, out [][]byte, corrupt func([]byte) []byte) error {
	for to, msg := range out {
		if msg == nil {
			continue
		}

		msg = append([]byte{}, msg...) // Copy the message, because the caller may reuse its buffer.
		if corrupt != nil {
			msg = corrupt(msg)
		}

		r.sent.Add(int64(len(msg)))
		select {
		case r.group.mailbox(mailbox{hop: hop, from: r.number, to: to}) <- msg:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (r *rank) receive(ctx context.Context, hop allreduce.Hop, from []int) ([][]byte, error) {
	in := make([][]byte, r.Size())
	for _, sender := range from {
		inbox := r.group.mailbox(mailbox{hop: hop, from: sender, to: r.number})

		// A message that arrived before the connection broke must still be delivered. Look for one first, because
		// the next select would choose at random between the message and the broken connection.
		select {
		case in[sender] = <-inbox:
			continue
		default:
		}

		select {
		case in[sender] = <-inbox:
		case <-r.group.ranks[sender].broken:
			return nil, fmt.Errorf("rank %d: %w", sender, ErrBroken)
		case <-ctx.Done():
			return nil, fmt.Errorf("rank %d: %w", sender, ctx.Err())
		}
	}
	return in, nil
}

func (g *Group) mailbox(b mailbox) chan []byte {
	g.mu.Lock()
	defer g.mu.Unlock()

	c, ok := g.mailboxes[b]
	if !ok {
		c = make(chan []byte, mailboxSize)
		g.mailboxes[b] = c
	}
	return c
}
