package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"carillon/allreduce"
	"carillon/job"
)

// receive handles a frame from this node's own server, which has checked that the sender
// is the one that the subject names.
func (l *Links) receive(from job.NodeID, msg []byte) {
	f, err := parseFrame(msg)
	if err != nil && !errors.Is(err, errCRC) {
		l.dropped.Add(1)
		l.auth.refusals.add("frames that cannot be parsed", fmt.Sprintf("%s: %v", from, err))
		return
	}
	f.from = from
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		l.handleDamaged(f, err)
		return
	}
	l.deliver(f)
}

// handleDamaged ends the mesh with an error for the rank that a damaged frame names, if
// that is plausible. The gap in the rank's sequence would show the loss anyway, but only
// with its next frame. l.mu is held.
func (l *Links) handleDamaged(f frame, err error) {
	l.dropped.Add(1)
	l.auth.refusals.add("damaged frames", f.from)
	if m := l.mesh; m != nil && m.number == f.roster && m.sourceMatches(f) {
		m.failRank(int(f.source), err)
	}
}

// deliver gives a frame to the mesh, keeps it for a later one, or drops it. l.mu is
// held.
func (l *Links) deliver(f frame) {
	switch {
	case f.job != l.jobHash || l.mesh != nil && f.roster.Less(l.mesh.number):
		l.dropped.Add(1)
	case l.mesh == nil || l.mesh.number.Less(f.roster):
		l.keepEarly(f)
	case !l.mesh.sourceMatches(f):
		l.refuse(f)
	case !l.mesh.accept(f):
		l.dropped.Add(1)
	}
}

// pendingExchange is the state of a running Exchange.
type pendingExchange struct {
	hop     allreduce.Hop
	limit   int       // maximal size of a message, in bytes
	ranks   []message // empty for ranks that send nothing
	missing int       // number of incomplete messages
}

// message collects the pieces of one message.
type message struct {
	missing bool     // expected, but not complete
	data    [][]byte // by piece; nil: missing
	pieces  int      // number of pieces; 0: not known yet
	got     int
	size    int // received bytes
}

// add adds a piece of a message of at most limit bytes. A repeated piece changes nothing.
func (msg *message) add(f frame, limit int) error {
	if int(f.pieces) > pieceCount(limit) || msg.size+len(f.data) > limit {
		return fmt.Errorf("it sends a message of %d pieces, but at most %d bytes are due", f.pieces, limit)
	}
	if msg.pieces == 0 {
		msg.pieces = int(f.pieces)
	}
	if int(f.pieces) != msg.pieces {
		return fmt.Errorf("a message of %d pieces has a piece that says %d", msg.pieces, f.pieces)
	}
	if f.piece+1 < f.pieces && len(f.data) != frameData {
		return fmt.Errorf("piece %d of %d has %d bytes, want %d", f.piece, f.pieces, len(f.data), frameData)
	}
	for int(f.piece) >= len(msg.data) {
		msg.data = append(msg.data, nil)
	}
	if msg.data[f.piece] == nil {
		msg.data[f.piece] = f.data
		msg.got++
		msg.size += len(f.data)
	}
	msg.missing = msg.got < msg.pieces
	return nil
}

// join returns the complete message. It does not copy a single piece.
func (msg *message) join() []byte {
	if len(msg.data) == 1 {
		return msg.data[0]
	}
	return slices.Concat(msg.data...)
}

// receiveState tracks the frames received from one rank.
type receiveState struct {
	sequence uint64  // the next frame's sequence number
	queue    []frame // frames of later exchanges, in order
	queued   int     // memory for queue, in bytes
	consumed uint64  // bytes that exchanges of this op have taken
	acked    uint64  // consumed bytes that were acknowledged
}

// reset drops the frames of older ops, returns how many, and starts to count from 0.
func (s *receiveState) reset(o op) (dropped uint64) {
	s.consumed, s.acked = 0, 0
	return s.remove(func(f frame) bool { return f.op.less(o) }, nil)
}

// remove removes the frames that match from the queue, calls then for each, and returns
// their number.
func (s *receiveState) remove(match func(frame) bool, then func(frame)) (n uint64) {
	s.queue = slices.DeleteFunc(s.queue, func(f frame) bool {
		if !match(f) {
			return false
		}
		n++
		s.queued -= f.memory()
		if then != nil {
			then(f)
		}
		return true
	})
	return n
}

// nextAck returns the data of the next acknowledgement, or nil if none is due.
func (s *receiveState) nextAck() []byte {
	if s.consumed-s.acked < ackEvery {
		return nil
	}
	s.acked = s.consumed
	return binary.LittleEndian.AppendUint64(nil, s.consumed)
}

// expectFrom makes the exchange wait for a message from rank r, and adds the frames that
// have come already. m.mu is held.
func (m *Mesh) expectFrom(r int) {
	msg := &m.pending.ranks[r]
	if msg.missing {
		return
	}
	msg.missing = true
	m.pending.missing++
	if len(m.in[r].queue) > 0 {
		m.in[r].remove(m.isExpected, func(f frame) { m.addFrame(f) })
	}
}

// isExpected says whether the current exchange waits for f. m.mu is held.
func (m *Mesh) isExpected(f frame) bool {
	return m.pending != nil && f.op == m.op && f.hop == m.pending.hop && m.pending.ranks[f.source].missing
}

// accept handles a frame of this roster, and returns false if it is of no use. It keeps
// f.data.
func (m *Mesh) accept(f frame) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := int(f.source)
	if m.failed != nil || r >= len(m.peers) || r == m.rank {
		return false
	}
	if f.hop.Phase == phaseAck {
		return m.handleAck(r, f)
	}
	s := &m.in[r]
	if f.sequence != s.sequence {
		m.failRankLocked(r, fmt.Errorf("got frame %d, want %d: frames were lost", f.sequence, s.sequence))
		return false
	}
	s.sequence++
	switch {
	case f.op.less(m.op):
		return false
	case m.isExpected(f):
		m.addFrame(f)
	default:
		s.queue = append(s.queue, f)
		if s.queued += f.memory(); s.queued > maxQueued {
			m.failRankLocked(r, fmt.Errorf("it has sent %d bytes ahead of time, more than its window allows", s.queued))
		}
	}
	return true
}

// addFrame adds a frame to the current exchange, and wakes it if there is something to
// do. m.mu is held.
func (m *Mesh) addFrame(f frame) {
	r := int(f.source)
	msg, s := &m.pending.ranks[r], &m.in[r]
	if err := msg.add(f, m.pending.limit); err != nil {
		m.failRankLocked(r, err)
		return
	}
	s.consumed += uint64(len(f.data))
	if !msg.missing {
		m.pending.missing--
	}
	if m.pending.missing == 0 || s.consumed-s.acked >= ackEvery {
		m.wakeExchange()
	}
}

// handleAck handles an acknowledgement from rank r. m.mu is held.
func (m *Mesh) handleAck(r int, f frame) bool {
	if f.op != m.op {
		return false
	}
	err := m.out[r].handleAck(binary.LittleEndian.Uint64(f.data), m.peers[r].link.rtt)
	if err != nil {
		m.failRankLocked(r, err)
		return false
	}
	m.wakeExchange()
	return true
}
