package wire

import (
	"context"
	"errors"
	"fmt"
	"time"

	"carillon/allreduce"
)

const (
	// A window is the number of unacknowledged bytes that a channel may have sent to one rank.
	minWindow = 1 << 20
	maxWindow = 8 << 20

	// ackEvery is how many bytes a receiver takes between two acknowledgements. At the
	// end of an exchange fewer than that are unacknowledged, so the next exchange starts
	// with at least three quarters of minWindow.
	ackEvery = minWindow / 4

	// minRelayedWindow replaces minWindow for a member that is reached through a coordinator.
	// All its channels share one queue there, in which pings would time out on a slow link.
	// A smaller window would never be acknowledged.
	minRelayedWindow = ackEvery

	// maxQueued is the most that can be waiting from one rank: one window of this node's
	// step and one of the next, because a peer can be one step ahead, but not two. A
	// window can be exceeded by less than a frame. The rest is for small frames, which take
	// more memory than their data.
	maxQueued = 3 * (maxWindow + frameData)
)

// window returns how many bytes may be in flight on a link: four times bandwidth (bytes
// per second) x delay, which keeps the link busy if acknowledgements are late. The result is
// between floor and maxWindow.
func window(bytesPerSecond float64, rtt time.Duration, floor uint64) uint64 {
	return max(floor, uint64(min(4*bytesPerSecond*rtt.Seconds(), maxWindow)))
}

// sendState tracks what this node has sent to one rank.
type sendState struct {
	sequence uint64        // the next frame's sequence number
	rtt      time.Duration // round-trip time of the handshake on channel 0
	window   uint64        // bytes
	floor    uint64        // the smallest window
	sent     uint64        // bytes of data sent in this op
	acked    uint64        // sent bytes that the receiver has acknowledged
	untimed  uint64        // number of bytes at the start of this op that do not count for the link's speed
	since    time.Time     // when the first timed byte was sent
}

// newSendState returns the state of a link on which nothing was sent.
func newSendState(l *link) sendState {
	floor := uint64(minWindow)
	if l.peer.isRelayed() {
		floor = minRelayedWindow
	}
	return sendState{rtt: l.rtt, window: floor, floor: floor}
}

// reset starts to count from 0. The receiver does the same at the same step, and
// acknowledgements of the previous step no longer count.
func (s *sendState) reset() {
	s.sent = 0
	s.acked = 0
	s.restartTiming()
}

// restartTiming measures the link's speed from the next byte on.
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

// handleAck records that the receiver has taken total bytes of this op, and adapts the
// window to its speed. A receiver that is limited by the window takes one window per
// round trip, so a window that is too small grows fourfold.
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

// push sends what the windows allow, one piece to each rank in turn, and returns whether
// all is sent.
func (c *channel) push(ctx context.Context, hop allreduce.Hop, out [][]byte) (all bool, err error) {
	for progress := true; progress; {
		progress = false
		all = true
		for i := 1; i < len(out); i++ {
			r := (c.mesh.rank + i) % len(out) // Each rank starts with a different receiver.
			if out[r] == nil || c.cursor[r] == pieceCount(len(out[r])) {
				continue
			}

			t, ok := c.reserve(r, hop, out[r])
			if !ok {
				all = false
				continue
			}
			if err := c.send(ctx, r, t, pieceAt(out[r], c.cursor[r])); err != nil {
				return false, err
			}
			c.cursor[r]++
			progress = true
		}
	}
	return all, nil
}

// reserve takes room in rank r's window for the next piece of message, and returns its
// trailer.
func (c *channel) reserve(r int, hop allreduce.Hop, message []byte) (trailer, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	s := &c.out[r]
	if !s.reserve(len(pieceAt(message, c.cursor[r]))) {
		return trailer{}, false
	}

	t := c.trailer(hop)
	t.piece = uint32(c.cursor[r])
	t.pieces = uint32(pieceCount(len(message)))
	t.sequence = s.sequence
	s.sequence++
	return t, true
}

// trailer returns the trailer of a message of one piece. c.mu is held.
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

// send writes a frame to rank r's connection. If the write blocks, it ends with ctx or
// with the mesh (see unblock).
func (c *channel) send(ctx context.Context, r int, t trailer, data []byte) error {
	c.buf = t.appendTo(append(c.buf[:0], data...))
	c.sending.Store(c.conns[r])
	defer c.sending.Store(nil)

	if c.ended.Load() {
		return c.reason()
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	if err := c.conns[r].nc.Publish(c.conns[r].frames, c.buf); err != nil {
		return &allreduce.PeerError{Rank: r, ID: c.mesh.ID(r), Err: withCause(ctx, fmt.Errorf("send: %w", err))}
	}
	c.mesh.bytes.Add(uint64(len(c.buf)))
	return nil
}

var errAbortedWrite = errors.New("aborted during a write")

// unblock aborts the connection that send is writing to. The connection is lost, because
// a part of the frame may have been written. If the peer was only slow, the next roster
// connects again.
func (c *channel) unblock() {
	if conn := c.sending.Load(); conn != nil {
		conn.abort(errAbortedWrite)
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
