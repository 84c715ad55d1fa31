package wire

import (
	"context"
	"errors"
	"fmt"
	"time"

	"carillon/allreduce"
)

const (
	// minWindow and maxWindow bound the flow-control window: the number of unacknowledged bytes that a channel may have
	// in flight to one rank, as in TCP.
	minWindow = 1 << 20
	maxWindow = 8 << 20

	// ackEvery is how many bytes a receiver consumes between two acknowledgements. An exchange can leave up to that
	// many bytes unacknowledged, so the next one starts with at least three quarters of minWindow available.
	ackEvery = minWindow / 4

	// minRelayedWindow replaces minWindow for a member that is reached through a coordinator. All channels to that
	// member share one connection, so on a slow link, large windows would delay its pings until they time out. It
	// cannot be less than ackEvery, or the sender would stall before the first acknowledgement.
	minRelayedWindow = ackEvery

	// maxQueued limits the memory of the frames that are buffered from one rank, in bytes. A peer can be at most one
	// step ahead, so it can fill two windows, and overshoot each by less than a frame. A third window allows for the
	// memory overhead of small frames.
	maxQueued = 3 * (maxWindow + frameData)
)

// window returns how many bytes may be in flight on a link: 4 * bandwidth * rtt, clamped to [floor, maxWindow]. The
// factor 4 over the bandwidth-delay product keeps the link busy if acknowledgements are late.
func window(bytesPerSecond float64, rtt time.Duration, floor uint64) uint64 {
	return max(floor, uint64(min(4*bytesPerSecond*rtt.Seconds(), maxWindow)))
}

// sendState tracks what this node has sent to one rank.
type sendState struct {
	sequence uint64        // the next frame's sequence number
	rtt      time.Duration // round-trip time of the handshake on channel 0
	window   uint64        // bytes
	floor    uint64        // the smallest window
	sent     uint64        // bytes of data sent in the current round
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

// reset zeroes the byte counters for a new round. The receiver resets its counters for the same round, and late
// acknowledgements of the previous round are ignored.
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

// handleAck records the total bytes that the receiver has consumed in this round, and resizes the window for the
// measured bandwidth. If the window is the bottleneck, that bandwidth is window/rtt, so the window grows fourfold.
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

// push sends frames to the ranks round-robin, until each message is sent or its flow-control window is full. It
// reports whether all messages are sent.
func (c *channel) push(ctx context.Context, hop allreduce.Hop, out [][]byte) (allSent bool, err error) {
	for {
		progress := false
		allSent = true

		for i := 1; i < len(out); i++ {
			r := (c.mesh.rank + i) % len(out) // Each rank starts with a different receiver.
			if out[r] == nil || c.cursor[r] == pieceCount(len(out[r])) {
				continue
			}

			t, ok := c.reserve(r, hop, out[r])
			if !ok {
				allSent = false
				continue
			}
			if err := c.send(ctx, r, t, pieceAt(out[r], c.cursor[r])); err != nil {
				return false, err
			}
			c.cursor[r]++
			progress = true
		}

		if !progress {
			return allSent, nil
		}
	}
}

// reserve charges the next piece of message to rank r's flow-control window, and returns the piece's trailer. It
// returns false if the window is full.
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

// send writes a frame to rank r's connection. A blocked write is aborted when ctx ends or the mesh fails (see unblock).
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

// unblock interrupts a write that is in progress, by aborting its connection. The connection could not be reused
// anyway, because part of a frame may have been written. The next roster reconnects if the peer is still alive.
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
