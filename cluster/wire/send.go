package wire

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"carillon/allreduce"
	"carillon/internal/parallel"
)

const (
	// minWindow and maxWindow bound the flow-control window: the number of unacknowledged bytes that a channel may have
	// in flight to one rank, as in TCP.
	minWindow = 1 << 20
	maxWindow = 8 << 20

	// ackEvery is how many bytes a receiver consumes between two acknowledgements. The last bytes of a message, up to
	// this many, can stay unacknowledged and keep occupying the sender's window. The value is small enough to leave
	// three quarters of minWindow free for the next message.
	ackEvery = minWindow / 4

	// minRelayedWindow replaces minWindow for a member that is reached through a coordinator. All channels to that
	// member share one connection, so on a slow link, large windows would delay its pings until they time out. It
	// cannot be less than ackEvery, or the sender would stall before the first acknowledgement.
	minRelayedWindow = ackEvery

	// maxQueued limits the memory of the frames that are buffered from one rank, in bytes. A peer that respects flow
	// control stays below it. Such a peer is at most one step ahead of this node, so it can have sent one window for
	// the current step and one for the next, each exceeded by less than a frame. The limit adds a third window for
	// the bookkeeping memory of each frame, which matters when frames are small.
	maxQueued = 3 * (maxWindow + frameData)
)

// window returns how many bytes may be in flight on a link: 4 * bandwidth * rtt, clamped to [floor, maxWindow]. The
// factor 4 over the bandwidth-delay product keeps the link busy if acknowledgements are late.
func window(bytesPerSecond float64, rtt time.Duration, floor uint64) uint64 {
	return max(floor, uint64(min(4*bytesPerSecond*rtt.Seconds(), maxWindow)))
}

// sendState is the flow-control state for what one channel sends to one rank.
type sendState struct {
	sequence uint64        // the next frame's sequence number
	rtt      time.Duration // round-trip time of the handshake on channel 0
	window   uint64        // the flow-control window, in bytes
	floor    uint64        // the smallest window
	sent     uint64        // bytes of data sent since the last reset
	acked    uint64        // sent bytes that the receiver has acknowledged
	untimed  uint64        // the value of sent when the bandwidth measurement began
	since    time.Time     // when the first byte of that measurement was sent
}

// newSendState returns the state of a link on which nothing was sent.
func newSendState(l *link) sendState {
	floor := uint64(minWindow)
	if l.peer.isRelayed() {
		floor = minRelayedWindow
	}
	return sendState{rtt: l.rtt, window: floor, floor: floor}
}

// reset zeroes the byte counters when the channel moves on to a new step, or to a new round of messages within a
// step. The receiver zeroes its counters at the same point, and acknowledgements from before it are ignored.
func (s *sendState) reset() {
	s.sent = 0
	s.acked = 0
	s.restartTiming()
}

// restartTiming discards the current bandwidth measurement. A new one begins with the next byte that is sent.
func (s *sendState) restartTiming() { s.untimed = s.sent }

// reserve adds n bytes to those in flight, if the window allows it.
func (s *sendState) reserve(n int) bool {
	if s.sent-s.acked >= s.window {
		return false
	}
	if s.sent == s.untimed {
		s.since = time.Now()
	}
	s.sent += uint64(n)
	return true
}

// handleAck records the total bytes that the receiver has consumed since the last reset, and sets the window to
// 4 * measured bandwidth * rtt. This lets a window that is too small grow quickly: while it holds the sender back,
// the measured bandwidth is window/rtt, so the new window is four times the old one.
func (s *sendState) handleAck(total uint64) error {
	if total > s.sent {
		return errors.New("it has acknowledged bytes that were never sent")
	}
	s.acked = max(s.acked, total)

	elapsed := time.Since(s.since).Seconds()
	if s.acked > s.untimed && elapsed > 0 {
		s.window = window(float64(s.acked-s.untimed)/elapsed, s.rtt, s.floor)
	}
	return nil
}

// writer is the state of a channel's writes to one rank. Only one goroutine at a time uses it, except for link.
type writer struct {
	cursor int                  // number of frames of the current message that were sent
	frame  []byte               // the frame that is being sent
	link   atomic.Pointer[link] // the link during a write, and otherwise nil
}

// push sends the message out[r] to each rank r, continuing where the last call stopped, until each message is sent or its
// flow-control window is full. It reports whether all are sent.
//
// Long messages are written concurrently, because TLS and the write take a quarter of an all-reduce's time on the processor.
func (c *channel) push(ctx context.Context, hop allreduce.Hop, out [][]byte) (allSent bool, err error) {
	var ranks []int
	goroutines := 0

	for i := 1; i < len(out); i++ {
		r := (c.mesh.rank + i) % len(out) // Each rank starts with a different receiver.
		if c.isUnsent(r, out) {
			ranks = append(ranks, r)
			if len(out[r]) > frameData {
				goroutines++
			}
		}
	}

	err = parallel.Each(len(ranks), max(1, goroutines), func(i int) error { return c.pushTo(ctx, ranks[i], hop, out) })
	return !slices.ContainsFunc(ranks, func(r int) bool { return c.isUnsent(r, out) }), err
}

// pushTo sends frames to rank r, until its message is sent or its window is full.
func (c *channel) pushTo(ctx context.Context, r int, hop allreduce.Hop, out [][]byte) error {
	for w := &c.writers[r]; c.isUnsent(r, out); w.cursor++ {
		t, ok := c.reserve(r, hop, out[r])
		if !ok {
			return nil
		}
		if err := c.send(ctx, r, t, pieceAt(out[r], w.cursor)); err != nil {
			return err
		}
	}
	return nil
}

// isUnsent reports whether a part of the message out[r] has still to be sent.
func (c *channel) isUnsent(r int, out [][]byte) bool {
	return r != c.mesh.rank && out[r] != nil && c.writers[r].cursor < pieceCount(len(out[r]))
}

// reserve makes room in rank r's flow-control window for the next frame of message, and returns the metadata that
// is appended to that frame (its trailer). It returns false if the window is full.
func (c *channel) reserve(r int, hop allreduce.Hop, message []byte) (trailer, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	s := &c.out[r]
	if !s.reserve(len(pieceAt(message, c.writers[r].cursor))) {
		return trailer{}, false
	}

	t := c.trailer(hop)
	t.piece = uint32(c.writers[r].cursor)
	t.pieces = uint32(pieceCount(len(message)))
	t.sequence = s.sequence
	s.sequence++
	return t, true
}

// trailer returns the frame metadata for a message that fits into a single frame. The caller holds c.mu.
func (c *channel) trailer(hop allreduce.Hop) trailer {
	return trailer{
		job:    c.mesh.links.jobHash,
		roster: c.mesh.number,
		op:     c.op,
		hop:    hop,
		pieces: 1,
		source: uint16(c.mesh.rank),
	}
}

// send writes a frame to rank r's connection. A blocked write is aborted when ctx ends or the mesh fails.
func (c *channel) send(ctx context.Context, r int, t trailer, data []byte) error {
	w := &c.writers[r]
	w.frame = t.appendTo(append(w.frame[:0], data...))
	w.link.Store(c.conns[r])
	defer w.link.Store(nil)

	if c.ended.Load() {
		return c.reason()
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	if err := c.conns[r].nc.Publish(c.conns[r].frames, w.frame); err != nil {
		return &allreduce.PeerError{Rank: r, ID: c.mesh.ID(r), Err: withCause(ctx, fmt.Errorf("send: %w", err))}
	}
	c.mesh.bytes.Add(uint64(len(w.frame)))
	return nil
}

var errAbortedWrite = errors.New("aborted during a write")

// unblock interrupts the writes that are in progress, by aborting their connections. Such a connection could not be reused
// anyway, because part of a frame may have been written. The next roster reconnects if the peer is still alive.
func (c *channel) unblock() {
	for r := range c.writers {
		if conn := c.writers[r].link.Load(); conn != nil {
			conn.abort(errAbortedWrite)
		}
	}
}

// sendAcks sends the acknowledgements that are due.
func (c *channel) sendAcks(ctx context.Context) error {
	for r := range c.mesh.peers {
		c.mu.Lock()
		data := c.in[r].nextAck()
		t := c.trailer(allreduce.Hop{Phase: phaseAck, Segment: uint32(c.index)})
		c.mu.Unlock()
		if data == nil {
			continue
		}
		if err := c.send(ctx, r, t, data); err != nil {
			return err
		}
	}
	return nil
}
