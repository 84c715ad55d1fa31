package nettest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"carillon/allreduce"
	"carillon/job"
	"carillon/train/roster"
)

// Form connects this process with all members of a roster. If it fails, its error contains an allreduce.PeerError
// for each unreachable member. If it succeeds, the callback broken is called whenever a connection breaks later.
func (p *Process) Form(ctx context.Context, r roster.Roster, broken func(job.NodeID, error)) (*Mesh, error) {
	m := &Mesh{process: p, roster: r}
	p.net.mu.Lock()
	for _, peer := range r.Members {
		m.peers = append(m.peers, p.net.processes[peer.ID])
	}
	alreadyLinked := p.linked
	p.net.mu.Unlock()

	linked := map[job.NodeID]bool{}
	var failed []error
	for rank, err := range p.connect(ctx, m.peers, alreadyLinked) {
		linked[m.ID(rank)] = err == nil
		if err != nil {
			failed = append(failed, &allreduce.PeerError{Rank: rank, ID: m.ID(rank), Err: err})
		}
	}

	p.net.change(func() {
		p.linked = linked
		if len(failed) == 0 {
			p.broken = broken
		}
	})
	if len(failed) > 0 {
		return nil, errors.Join(failed...)
	}
	return m, nil
}

// Mesh holds a process's simulated connections to the members of one roster. It implements train.Mesh.
type Mesh struct {
	process *Process
	roster  roster.Roster
	peers   []*Process // by rank
	step    uint64
	round   uint32
}

// Begin sets the step and the round that the following messages belong to. A round is one collective operation
// within a step, such as the all-reduce of a gradient bucket.
func (m *Mesh) Begin(step uint64, round uint32) {
	m.step = step
	m.round = round
}

// BytesSent always returns 0.
func (m *Mesh) BytesSent() uint64 { return 0 }

// Received always returns 0.
func (m *Mesh) Received(int) uint64 { return 0 }

// Connect does nothing, because all channels share the connections of Form.
func (m *Mesh) Connect(context.Context, int) error { return nil }

// Rank returns this process's rank.
func (m *Mesh) Rank() int { return m.roster.Rank(m.process.ID) }

// Size returns the number of members.
func (m *Mesh) Size() int { return len(m.peers) }

// ID returns the node id of the member with the given rank.
func (m *Mesh) ID(rank int) job.NodeID { return m.peers[rank].ID }

// Close unregisters the callback that was passed to Form.
func (m *Mesh) Close() {
	m.process.net.change(func() { m.process.broken = nil })
}

// box identifies the mailbox of one message of an all-reduce.
type box struct {
	roster   job.RosterNumber
	step     uint64
	round    uint32
	hop      allreduce.Hop
	from, to job.NodeID
}

type parcel struct {
	data []byte
	sent time.Time
}

// box returns the mailbox for a message from one rank to another.
func (m *Mesh) box(hop allreduce.Hop, from, to int) chan parcel {
	n := m.process.net
	key := box{
		roster: m.roster.Number,
		step:   m.step,
		round:  m.round,
		hop:    hop,
		from:   m.ID(from),
		to:     m.ID(to),
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	if n.boxes[key] == nil {
		n.boxes[key] = make(chan parcel, 1)
	}
	return n.boxes[key]
}

// Exchange implements allreduce.Mesh.
func (m *Mesh) Exchange(ctx context.Context, hop allreduce.Hop, out [][]byte, from []int, limit int) ([][]byte, error) {
	if err := m.send(ctx, hop, slices.Clone(out)); err != nil {
		return nil, err
	}

	in := make([][]byte, m.Size())
	for _, r := range from {
		var err error
		if in[r], err = m.receive(ctx, hop, r); err != nil {
			return nil, err
		}
		if len(in[r]) > limit {
			return nil, &allreduce.PeerError{
				Rank: r,
				ID:   m.ID(r),
				Err:  fmt.Errorf("its message has %d bytes, expected at most %d", len(in[r]), limit),
			}
		}
	}
	return in, nil
}

func (m *Mesh) send(ctx context.Context, hop allreduce.Hop, out [][]byte) error {
	if before := m.process.BeforeExchange; before != nil {
		if err := before(ctx, m.step, hop, out); err != nil {
			return err
		}
	}
	if err := m.process.Run(ctx); err != nil {
		return err
	}

	for to, data := range out {
		if data != nil {
			m.box(hop, m.Rank(), to) <- parcel{data: append([]byte{}, data...), sent: time.Now()}
		}
	}
	return nil
}

// receive waits for a message.
func (m *Mesh) receive(ctx context.Context, hop allreduce.Hop, from int) ([]byte, error) {
	select {
	case p := <-m.box(hop, from, m.Rank()):
		n := m.process.net
		arrival := func() time.Time { return n.arrival(m.peers[from], m.process, len(p.data), p.sent) }
		return p.data, n.await(ctx, arrival)
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
