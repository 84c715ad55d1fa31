package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"carillon/allreduce"
	"carillon/job"
)

// # Frame format
//
// A message is split into pieces, and each piece is sent as one frame: up to 61,440 bytes of data, then a trailer of
// 64 bytes. All integers are little-endian. Unlike a header, a trailer leaves the data at the start of its buffer.
// The layout of the last ten bytes is the same in every version.
//
//	 0 uint64  FNV-1a hash of the job's id
//	 8 uint32  roster number: incarnation
//	12 uint32  roster number: count
//	16 uint64  step
//	24 uint32  round: numbers the collective operations within the step
//	28 uint32  index of this piece in the message, from 0
//	32 uint32  number of pieces in the message, at least 1
//	36 uint16  source: the sender's rank
//	38 uint16  hop: numbers the exchanges of messages within the phase
//	40 uint64  sequence: counts the frames from source to this rank on this
//	           roster and channel, from 0; 0 in an acknowledgement
//	48 uint8   phase of the all-reduce; 255 is an acknowledgement, whose data is
//	           a uint64: the total bytes that the acknowledging node has consumed
//	           from its peer in this step and round, on this channel
//	49 uint8   zero
//	50 uint32  segment of the gradient bucket, which determines the channel
//	54 uint16  version
//	56 uint32  "CRLN"
//	60 uint32  CRC-32C of everything before it
const (
	frameData     = 60 << 10
	trailerSize   = 64
	frameMagic    = 0x4E4C5243 // "CRLN"
	phaseAck      = allreduce.Phase(255)
	maxPieces     = 1 << 17 // limits a message to 7.5 GiB, even if its piece count is corrupted
	versionOffset = 54
	magicOffset   = 56
	crcOffset     = 60
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// op identifies one collective operation by its training step, and its round within that step. A frame is valid only
// for the operation that its trailer names.
type op struct {
	step  uint64
	round uint32
}

func (a op) less(b op) bool {
	return a.step < b.step || (a.step == b.step && a.round < b.round)
}

// trailer is the decoded metadata of a frame. The frame format above describes the fields.
type trailer struct {
	job           uint64
	roster        job.RosterNumber
	op            op
	hop           allreduce.Hop
	piece, pieces uint32
	source        uint16
	sequence      uint64
}

// frame is a received frame. It owns data.
type frame struct {
	trailer
	from job.NodeID // the sender, from the frame's subject
	data []byte
}

// memory estimates the bytes that a buffered frame occupies: its data, plus an allowance for the trailer, the NATS
// subject and this struct.
func (f frame) memory() int { return len(f.data) + 4*trailerSize }

// appendTo appends the trailer to buf, which holds only the frame's data.
func (t trailer) appendTo(buf []byte) []byte {
	n := len(buf)
	buf = append(buf, make([]byte, trailerSize)...)

	b := buf[n:]
	le := binary.LittleEndian
	le.PutUint64(b[0:], t.job)
	le.PutUint32(b[8:], t.roster.Incarnation)
	le.PutUint32(b[12:], t.roster.Count)
	le.PutUint64(b[16:], t.op.step)
	le.PutUint32(b[24:], t.op.round)
	le.PutUint32(b[28:], t.piece)
	le.PutUint32(b[32:], t.pieces)
	le.PutUint16(b[36:], t.source)
	le.PutUint16(b[38:], t.hop.N)
	le.PutUint64(b[40:], t.sequence)
	b[48] = byte(t.hop.Phase)
	le.PutUint32(b[50:], t.hop.Segment)
	le.PutUint16(b[versionOffset:], Version)
	le.PutUint32(b[magicOffset:], frameMagic)

	le.PutUint32(b[crcOffset:], crc32.Checksum(buf[:n+crcOffset], castagnoli))
	return buf
}

var errCRC = errors.New("the frame's CRC is wrong: it was corrupted in transit")

// parseFrame parses a frame, whose data aliases msg. It never panics. If the CRC is wrong, it returns errCRC together
// with the unverified frame, so that the caller can guess which rank sent it.
func parseFrame(msg []byte) (frame, error) {
	n := len(msg) - trailerSize
	if n < 0 || n > frameData {
		return frame{}, fmt.Errorf("the frame has %d bytes, expected %d to %d", len(msg), trailerSize, frameData+trailerSize)
	}

	b := msg[n:]
	le := binary.LittleEndian
	if m := le.Uint32(b[magicOffset:]); m != frameMagic {
		return frame{}, fmt.Errorf("the frame ends in %08x, expected %08x", m, uint32(frameMagic))
	}
	if v := le.Uint16(b[versionOffset:]); v != Version {
		return frame{}, fmt.Errorf("the frame has version %d, expected %d; run one version of carillon on all nodes", v, Version)
	}

	f := frame{data: msg[:n:n], trailer: trailer{
		job:      le.Uint64(b[0:]),
		roster:   job.RosterNumber{Incarnation: le.Uint32(b[8:]), Count: le.Uint32(b[12:])},
		op:       op{step: le.Uint64(b[16:]), round: le.Uint32(b[24:])},
		piece:    le.Uint32(b[28:]),
		pieces:   le.Uint32(b[32:]),
		source:   le.Uint16(b[36:]),
		hop:      allreduce.Hop{Phase: allreduce.Phase(b[48]), N: le.Uint16(b[38:]), Segment: le.Uint32(b[50:])},
		sequence: le.Uint64(b[40:]),
	}}

	switch {
	case le.Uint32(b[crcOffset:]) != crc32.Checksum(msg[:n+crcOffset], castagnoli):
		return f, errCRC
	case f.piece >= f.pieces || f.pieces > maxPieces:
		return frame{}, fmt.Errorf("the frame is piece %d of %d", f.piece, f.pieces)
	case f.hop.Phase == phaseAck && len(f.data) != 8:
		return frame{}, fmt.Errorf("the acknowledgement has %d bytes, expected 8", len(f.data))
	}
	return f, nil
}

// pieceCount returns how many frames a message of n bytes takes; an empty one takes one.
func pieceCount(n int) int { return max(1, (n+frameData-1)/frameData) }

// pieceAt returns piece i of a message.
func pieceAt(message []byte, i int) []byte {
	return message[i*frameData : min(len(message), (i+1)*frameData)]
}
