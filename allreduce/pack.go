package allreduce

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"slices"
)

// A packed block is one byte with the width w in bits (0 to 32), then its values in two's
// complement of that width. The first value is in the lowest bits, and zero bits fill the
// last byte. Each block has the smallest width that fits its values: 0 if all are zero.

// maxPacked is the size of the longest packed block, in bytes.
const maxPacked = 1 + 4*Block

var errShort = errors.New("ends in the middle of a block")

// packPartial encodes piece r of this rank's partial sum. Piece r is the range of blocks that rank r owns. The
// result is valid until the same piece is packed again.
func (p pieces) packPartial(sum []int32, r int) []byte {
	p.messages[r] = p.pack(p.messages[r][:0], sum, p.agreed, r)
	return p.messages[r]
}

// pack appends the packed blocks of piece r to dst, except those whose exponent in exps is 0.
//
// The blocks are packed in parallel, but their packed sizes are not known in advance. So the spare capacity of dst
// is divided into equal slots, each goroutine packs a run of consecutive blocks into its own slot, and appendRuns
// then closes the gaps between the runs.
func (p pieces) pack(dst []byte, sum []int32, exps []byte, r int) []byte {
	from, to := p.Range(r)
	dst = slices.Grow(dst, p.sizeHint(r))

	runs := make([][]byte, workersFor(to-from))
	room := dst[len(dst):cap(dst)]
	// A reused buffer may be far larger than this message. Make a slot no larger than a run can possibly need, so
	// that the runs are not spread over memory pages that would otherwise stay untouched.
	slot := min(len(room)/len(runs), ((to-from)/len(runs)+1)*maxPacked)

	inParallelRuns(len(runs), to-from, func(i, first, next int) {
		run := room[i*slot : i*slot : (i+1)*slot]
		for b := from + first; b < from+next; b++ {
			if p.agreed[b] != absent && exps[b] != absent {
				run = packBlock(run, block(sum, b))
			}
		}
		runs[i] = run
	})

	return appendRuns(dst, runs, slot)
}

// appendRuns appends the runs of packed blocks to dst. Each run lies in a slot of the given size in dst's spare
// capacity, unless it has outgrown the slot and append has moved it elsewhere. In that case, the result gets a
// larger buffer, so that the slots are large enough when the caller reuses it for the next message.
func appendRuns(dst []byte, runs [][]byte, slot int) []byte {
	longest := 0
	for _, run := range runs {
		longest = max(longest, len(run))
	}

	if longest > slot {
		dst = slices.Grow(slices.Clip(dst), len(runs)*(longest+longest/8))
	}

	// Appending within the same buffer is safe: a run only moves toward the start, so it cannot overwrite a later run.
	for _, run := range runs {
		dst = append(dst, run...)
	}
	return dst
}

// addPartial adds another rank's message from packPartial to piece r of sum.
func (p pieces) addPartial(sum []int32, r int, msg []byte) error {
	from, to := p.Range(r)
	at, err := p.blockOffsets(len(sum), msg, p.agreed, r)
	if err != nil {
		return err
	}

	inParallel(to-from, func(first, next int) {
		for b := from + first; b < from+next; b++ {
			if p.agreed[b] != absent {
				unpackBlock(block(sum, b), msg[at[b-from]:at[b-from+1]], add)
			}
		}
	})
	return nil
}

// packFinal encodes piece r of the finished sum. Requantizing may have changed the exponents, so the message starts
// with the final exponent of each block whose agreed exponent was not 0. The packed blocks follow, except those whose
// final exponent is 0, which means that they have become all zeros.
func (p pieces) packFinal(sum []int32, exps []byte, r int) []byte {
	dst := slices.Grow(p.messages[r][:0], p.presentBlocks[r]+p.sizeHint(r))
	from, to := p.Range(r)
	for b := from; b < to; b++ {
		if p.agreed[b] != absent {
			dst = append(dst, exps[b])
		}
	}

	p.messages[r] = p.pack(dst, sum, exps, r)
	return p.messages[r]
}

// setFinal sets piece r of sum and exps from a message of packFinal.
func (p pieces) setFinal(sum []int32, exps []byte, r int, msg []byte) error {
	if len(msg) < p.presentBlocks[r] {
		return fmt.Errorf("%d bytes are too short for the exponents of %d blocks", len(msg), p.presentBlocks[r])
	}

	final := msg[:p.presentBlocks[r]]
	msg = msg[p.presentBlocks[r]:]

	from, to := p.Range(r)
	for b := from; b < to; b++ {
		if p.agreed[b] == absent {
			continue
		}
		e := final[0]
		final = final[1:]

		if e != absent && e < p.agreed[b] {
			return fmt.Errorf("block %d has exponent %d, less than the agreed %d", b, e, p.agreed[b])
		}
		exps[b] = e
	}

	return p.setPacked(sum, exps, r, msg)
}

// setPacked sets piece r of sum from the output of pack.
func (p pieces) setPacked(sum []int32, exps []byte, r int, msg []byte) error {
	from, to := p.Range(r)
	at, err := p.blockOffsets(len(sum), msg, exps, r)
	if err != nil {
		return err
	}

	inParallel(to-from, func(first, next int) {
		for b := from + first; b < from+next; b++ {
			if p.agreed[b] == absent {
				continue
			}

			if exps[b] == absent {
				clear(block(sum, b))
			} else {
				unpackBlock(block(sum, b), msg[at[b-from]:at[b-from+1]], set)
			}
		}
	})
	return nil
}

// blockOffsets returns where in msg each block of piece r starts. It returns an error
// unless msg has exactly the blocks whose exponent in exps is not 0. n is the length of the
// vector.
func (p pieces) blockOffsets(n int, msg []byte, exps []byte, r int) ([]int, error) {
	from, to := p.Range(r)

	at := make([]int, to-from+1)
	offset := 0
	for b := from; b < to; b++ {
		if p.agreed[b] != absent && exps[b] != absent {
			size, err := packedBlockSize(msg[offset:], min(Block, n-b*Block))
			if err != nil {
				return nil, fmt.Errorf("block %d: %w", b, err)
			}
			offset += size
		}
		at[b-from+1] = offset
	}

	if rest := len(msg) - offset; rest > 0 {
		return nil, fmt.Errorf("%d bytes are left after the last block", rest)
	}
	return at, nil
}

// packedBlockSize returns the size in bytes of the packed block of n values at the start of
// msg.
func packedBlockSize(msg []byte, n int) (int, error) {
	if len(msg) == 0 {
		return 0, errShort
	}

	w := int(msg[0])
	if w > 32 {
		return 0, fmt.Errorf("width %d is not within 0 to 32", w)
	}

	size := 1 + packedSize(n, w)
	if len(msg) < size {
		return 0, errShort
	}
	return size, nil
}

// sizeHint estimates the packed size of piece r in bytes. It assumes twelve bits per value, which is typical for the
// sum of eight lanes in q10.
func (p pieces) sizeHint(r int) int { return p.presentBlocks[r] * (2 + Block*12/8) }

// maxPartial returns the size of the longest message that packPartial makes of piece r. It is
// 0 if the piece has only absent (all-zero) blocks, because such a piece is never sent.
func (p pieces) maxPartial(r int) int { return p.presentBlocks[r] * maxPacked }

// maxFinal returns the size of the longest message that packFinal makes of piece r.
func (p pieces) maxFinal(r int) int { return p.presentBlocks[r] + p.maxPartial(r) }

// width returns how many bits the values of s need in two's complement.
func width(s []int32) int {
	low, high := extremes(s)
	if low == 0 && high == 0 {
		return 0
	}
	return bits.Len32(uint32(max(high, ^low))) + 1
}

// packedSize returns the size in bytes of n values of width bits each.
func packedSize(n, width int) int { return (n*width + 7) / 8 }

// packBlock appends s, at most Block values, as a packed block.
func packBlock(dst []byte, s []int32) []byte {
	w := width(s)
	dst = append(dst, byte(w))
	if w == 0 {
		return dst
	}

	// SIMD code, if available, packs a prefix into dst's spare capacity. The loop below packs the rest.
	done := packVectors(dst[len(dst):cap(dst)], s, w)
	dst = dst[:len(dst)+packedSize(done, w)]
	s = s[done:]

	mask := uint64(1)<<w - 1
	// The low n bits of acc are not written yet. Between two values, n is less than 32.
	var acc uint64
	n := 0
	for _, x := range s {
		acc |= (uint64(x) & mask) << n
		n += w
		if n >= 32 {
			dst = binary.LittleEndian.AppendUint32(dst, uint32(acc))
			acc >>= 32
			n -= 32
		}
	}

	for ; n > 0; n -= 8 {
		dst = append(dst, byte(acc))
		acc >>= 8
	}
	return dst
}

// These are the modes of unpackBlock. A mode is a bit mask in the formula old&mode + unpacked: set has no bits and
// so discards the old value, while add has all bits and keeps it.
const (
	set int32 = 0
	add int32 = -1
)

// unpackBlock decodes the packed block msg into s, which has at most Block values. Depending on mode, it overwrites
// s or adds to it.
func unpackBlock(s []int32, msg []byte, mode int32) {
	w := int(msg[0])
	src := msg[1:]
	if w == 0 {
		if mode == set {
			clear(s)
		}
		return
	}

	done := unpackVectors(s, src, w, mode)
	unpack(s[done:], src[packedSize(done, w):], w, mode)
}

// unpack reads len(s) values of w bits. src has exactly as many bytes as they need.
func unpack(s []int32, src []byte, w int, mode int32) {
	// The loop below reads 32-bit words, but the short last block of a vector may end within a word. Pad a copy of it
	// with zeros.
	if len(src)%4 != 0 {
		var padded [4 * Block]byte
		size := copy(padded[:], src)
		src = padded[:(size+3)&^3]
	}

	// The low n bits of acc are not consumed yet.
	var acc uint64

	n := 0
	unused := 32 - w
	for i := range s {
		if n < w {
			acc |= uint64(binary.LittleEndian.Uint32(src)) << n
			src = src[4:]
			n += 32
		}

		// The two shifts extend the sign.
		s[i] = s[i]&mode + int32(uint32(acc)<<unused)>>unused
		acc >>= w
		n -= w
	}
}
