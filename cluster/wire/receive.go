package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"carillon/allreduce"
	"carillon/job"
)

// receive handles an incoming frame. The NATS server has authenticated the sender's id.
func (l *Links) receive(from job.NodeID, msg []byte) {
	f, err := parseFrame(msg)
	isDamaged := errors.Is(err, errCRC)
	if err != nil && !isDamaged {
		l.dropped.Add(1)
		l.auth.refusals.add("frames that cannot be parsed", fmt.Sprintf("%s: %v", from, err))
		return
	}
	f.from = from

	if isDamaged {
		l.handleDamaged(f, err)
		return
	}

	// The frame's data is copied without l.mu, so that the channels do not wait for each other.
	l.mu.Lock()
	m := l.route(f)
	l.mu.Unlock()
	if m != nil {
		m.deliver(f)
	}
}

// handleDamaged handles a frame with a wrong CRC. If its trailer still matches the current roster and the sender's
// rank, the mesh fails at once, and blames that rank. Otherwise the loss is noticed only when the sender's next frame
// shows a gap in the sequence numbers.
func (l *Links) handleDamaged(f frame, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.dropped.Add(1)
	l.auth.refusals.add("damaged frames", f.from)
	if m := l.mesh; m != nil && m.number == f.roster && m.sourceMatches(f) {
		m.end(&allreduce.PeerError{Rank: int(f.source), ID: f.from, Err: err})
	}
}

// route returns the current mesh if a frame is for it. Otherwise it buffers the frame for a future roster, or drops it. l.mu is held.
func (l *Links) route(f frame) *Mesh {
	isStale := l.mesh != nil && f.roster.Less(l.mesh.number)
	switch {
	case f.job != l.jobHash || isStale:
		l.dropped.Add(1)
	case l.mesh == nil || l.mesh.number.Less(f.roster):
		l.keepEarly(f)
	case !l.mesh.sourceMatches(f):
		l.refuse(f)
	default:
		return l.mesh
	}
	return nil
}

// deliver passes a frame to its channel.
func (m *Mesh) deliver(f frame) {
	m.frames[f.source].Add(1)

	accepted := m.channels[f.hop.Channel()].accept(f)
	if !accepted {
		m.links.dropped.Add(1)
	}
}

// pendingExchange is the state of a running Exchange.
type pendingExchange struct {
	hop     allreduce.Hop
	limit   int       // maximal size of a message, in bytes
	ranks   []message // the incoming messages by rank; empty for ranks that send nothing
	missing int       // number of incomplete messages
}

// message collects the pieces of one message. They come in order.
type message struct {
	missing bool   // whether the message is expected, but not yet complete
	data    []byte // the pieces so far
	pieces  int    // number of pieces; 0: not known yet
	got     int    // number of pieces received
}

// add adds a piece of a message of at most limit bytes.
func (msg *message) add(f frame, limit int) error {
	if msg.pieces == 0 {
		msg.pieces = int(f.pieces)
	}
	switch {
	case int(f.pieces) > pieceCount(limit) || len(msg.data)+len(f.data) > limit:
		return fmt.Errorf("it sends a message of %d pieces, but at most %d bytes are expected", f.pieces, limit)
	case int(f.pieces) != msg.pieces:
		return fmt.Errorf("a message of %d pieces has a piece that says %d", msg.pieces, f.pieces)
	case int(f.piece) != msg.got:
		return fmt.Errorf("got piece %d of %d, expected piece %d", f.piece, f.pieces, msg.got)
	case f.piece+1 < f.pieces && len(f.data) != frameData:
		return fmt.Errorf("piece %d of %d has %d bytes, expected %d", f.piece, f.pieces, len(f.data), frameData)
	}

	msg.data = append(msg.data, f.data...)
	msg.got++
	msg.missing = msg.got < msg.pieces
	return nil
}

// receiveState tracks the frames received from one rank.
type receiveState struct {
	sequence uint64  // the next frame's sequence number
	last     []byte  // the previous message, whose buffer is reused for the next one
	queue    []frame // frames that have arrived before their Exchange has begun, in order
	queued   int     // memory for queue, in bytes
	consumed uint64  // bytes passed to exchanges in the current round
	acked    uint64  // consumed bytes that were acknowledged
}

// reset prepares for a new round, that is, the collective operation o. It zeroes the flow-control counters, drops the
// queued frames of earlier rounds, and returns their number.
func (s *receiveState) reset(o op) (dropped uint64) {
	s.consumed = 0
	s.acked = 0
	return s.remove(func(f frame) bool { return f.op.less(o) }, nil)
}

// remove removes the matching frames from the queue, and returns their number. It calls onRemoved for each,
// unless that is nil.
func (s *receiveState) remove(match func(frame) bool, onRemoved func(frame)) (n uint64) {
	s.queue = slices.DeleteFunc(s.queue, func(f frame) bool {
		if !match(f) {
			return false
		}
		n++
		s.queued -= f.memory()
		if onRemoved != nil {
			onRemoved(f)
		}
		return true
	})
	return n
}

// nextAck returns the payload of an acknowledgement for all bytes consumed so far, and marks them as acknowledged. It
// returns nil if fewer than ackEvery bytes have been consumed since the last acknowledgement.
func (s *receiveState) nextAck() []byte {
	if s.consumed-s.acked < ackEvery {
		return nil
	}
	s.acked = s.consumed
	return binary.LittleEndian.AppendUint64(nil, s.consumed)
}

// expectFrom makes the exchange wait for a message from rank r, and adds the frames that
// have come already. c.mu is held.
func (c *channel) expectFrom(r int) {
	msg := &c.pending.ranks[r]
	if msg.missing {
		return
	}

	msg.missing = true
	msg.data = c.in[r].last[:0]
	c.pending.missing++
	c.in[r].remove(c.isExpected, c.addFrame) // This moves the message's frames from the queue to the exchange.
}

// isExpected reports whether the current exchange waits for f. c.mu is held.
func (c *channel) isExpected(f frame) bool {
	return c.pending != nil && f.op == c.op && f.hop == c.pending.hop && c.pending.ranks[f.source].missing
}

// accept handles a frame of the current roster, and returns false if it drops the frame. It retains f.data.
func (c *channel) accept(f frame) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	r := int(f.source)
	if c.failed != nil || r >= len(c.mesh.peers) || r == c.mesh.rank {
		return false
	}
	if f.hop.Phase == phaseAck {
		return c.handleAck(r, f)
	}

	s := &c.in[r]
	if f.sequence != s.sequence {
		c.failRank(r, fmt.Errorf("got frame %d, expected %d: frames were lost", f.sequence, s.sequence))
		return false
	}
	s.sequence++

	switch {
	case f.op.less(c.op):
		return false
	case c.isExpected(f):
		c.addFrame(f)
	default:
		s.queue = append(s.queue, f)
		s.queued += f.memory()
		if s.queued > maxQueued {
			c.failRank(r, fmt.Errorf("it has sent %d bytes ahead of time, more than its window allows", s.queued))
		}
	}
	return true
}

// addFrame adds a frame to the current exchange. It wakes the exchange if all messages are complete, or an
// acknowledgement is due. c.mu is held.
func (c *channel) addFrame(f frame) {
	r := int(f.source)
	msg := &c.pending.ranks[r]
	s := &c.in[r]
	if err := msg.add(f, c.pending.limit); err != nil {
		c.failRank(r, err)
		return
	}

	s.consumed += uint64(len(f.data))
	if !msg.missing {
		c.pending.missing--
	}
	if c.pending.missing == 0 || s.consumed-s.acked >= ackEvery {
		c.wakeExchange()
	}
}

// handleAck handles an acknowledgement from rank r. c.mu is held.
func (c *channel) handleAck(r int, f frame) bool {
	if f.op != c.op {
		return false
	}
	err := c.out[r].handleAck(binary.LittleEndian.Uint64(f.data))
	if err != nil {
		c.failRank(r, err)
		return false
	}
	c.wakeExchange()
	return true
}
