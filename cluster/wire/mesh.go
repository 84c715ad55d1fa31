package wire

import (
	"context"
	"fmt"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"carillon/allreduce"
	"carillon/job"
)

var _ allreduce.Mesh = (*Mesh)(nil)

// Mesh connects a node with all members of one roster. Begin must not be called during an
// Exchange; apart from that it is safe for concurrent use.
//
// The first error of an exchange, the first broken connection, and Close each end the mesh:
// every later exchange returns the same error at once.
type Mesh struct {
	links    *Links
	number   job.RosterNumber
	rank     int
	peers    []Peer
	onBroken func(job.NodeID, error)
	channels [allreduce.Channels]*channel

	bytes  atomic.Uint64
	frames []atomic.Uint64 // number of frames received, by rank
	lost   []atomic.Bool   // whether onBroken was called, by rank
	closed atomic.Bool     // whether Close was called, after which onBroken is not called
}

// newMesh returns the mesh of a roster. firstLinks holds the links of channel 0, by rank.
func newMesh(l *Links, number job.RosterNumber, rank int, peers []Peer, firstLinks []*link, onBroken func(job.NodeID, error)) *Mesh {
	m := &Mesh{
		links:    l,
		number:   number,
		rank:     rank,
		peers:    peers,
		onBroken: onBroken,
		frames:   make([]atomic.Uint64, len(peers)),
		lost:     make([]atomic.Bool, len(peers)),
	}
	for i := range m.channels {
		m.channels[i] = newChannel(m, i, firstLinks)
	}
	return m
}

// Rank returns this node's rank.
func (m *Mesh) Rank() int { return m.rank }

// Size returns the number of members.
func (m *Mesh) Size() int { return len(m.peers) }

// ID returns the id of a member.
func (m *Mesh) ID(rank int) job.NodeID { return m.peers[rank].ID }

// BytesSent returns the bytes of all frames sent so far, with trailers and
// acknowledgements, but without NATS's few bytes per frame.
func (m *Mesh) BytesSent() uint64 { return m.bytes.Load() }

// Received returns how many frames have arrived from a member.
func (m *Mesh) Received(rank int) uint64 { return m.frames[rank].Load() }

// Connect opens the first n channels; Form has opened only one. A channel that is not open connects at its first exchange, when the
// others may already fill the link. The error is like that of Form.
func (m *Mesh) Connect(ctx context.Context, n int) error {
	var channels errgroup.Group
	for _, c := range m.channels[:n] {
		channels.Go(func() error {
			c.exchanging.Lock()
			defer c.exchanging.Unlock()
			return c.connect(ctx)
		})
	}
	return channels.Wait()
}

// Begin starts a round of a training step. A round is one collective operation, such as the all-reduce of a gradient
// bucket. Buffered frames of earlier rounds are dropped. The pair (step, round) must never decrease, and repeating the
// current pair has no effect. Within a round, Exchange may be called only once for each hop.
func (m *Mesh) Begin(step uint64, round uint32) {
	for _, c := range m.channels {
		c.begin(op{step: step, round: round})
	}
}

// Exchange implements allreduce.Mesh. After a timeout or a stall, the error contains an *allreduce.PeerError for each
// rank that has not sent its message, or has not read this node's message. If ctx is cancelled for a different
// reason, the error blames no rank.
func (m *Mesh) Exchange(ctx context.Context, hop allreduce.Hop, out [][]byte, from []int, limit int) ([][]byte, error) {
	in, err := m.channels[hop.Channel()].exchange(ctx, hop, out, from, limit)
	if err != nil {
		m.end(err)
	}
	return in, err
}

// Close ends the mesh and waits for running exchanges to return. The connections stay
// open for the next roster.
func (m *Mesh) Close() {
	m.closed.Store(true)
	m.end(fmt.Errorf("the mesh of roster %v: %w", m.number, errClosed))
	for _, c := range m.channels {
		c.free()
	}
}

// end fails all channels with the given reason. A channel that has already failed keeps its error.
func (m *Mesh) end(reason error) {
	for _, c := range m.channels {
		c.mu.Lock()
		c.fail(reason)
		c.mu.Unlock()
	}
}

// connectionLost ends the mesh because a connection to rank r broke.
func (m *Mesh) connectionLost(r int, err error) {
	m.end(&allreduce.PeerError{Rank: r, ID: m.ID(r), Err: err})
	if m.closed.Load() || m.onBroken == nil {
		return
	}

	wasReported := m.lost[r].Swap(true)
	if !wasReported {
		m.onBroken(m.ID(r), err)
	}
}

// sourceMatches reports whether a frame's sender has the rank that the frame names.
func (m *Mesh) sourceMatches(f frame) bool {
	return int(f.source) < len(m.peers) && m.ID(int(f.source)) == f.from
}
