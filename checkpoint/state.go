package checkpoint

import (
	"encoding/binary"
	"fmt"
	"slices"

	"carillon/internal/floatbytes"
	"carillon/internal/parallel"
)

// stateVersion is the version of a state's encoding.
const stateVersion = 1

// stateHeader is the size of the version (8 bytes) and the number of updates (8 bytes),
// which come before the vectors.
const stateHeader = 16

// StateSize returns the size in bytes of an encoded state with n trainable parameters.
func StateSize(n int) int64 { return stateHeader + 3*4*int64(n) }

// EncodeState appends a training state to dst: the format version, the number of optimizer updates, the parameters w,
// and the optimizer's moments m and v, all little-endian.
func EncodeState(dst []byte, w, m, v []float32, updates uint64) []byte {
	dst = slices.Grow(dst, int(StateSize(len(w))))
	dst = binary.LittleEndian.AppendUint64(dst, stateVersion)
	dst = binary.LittleEndian.AppendUint64(dst, updates)

	offset := len(dst)
	dst = dst[:offset+4*(len(w)+len(m)+len(v))]
	for _, vector := range [][]float32{w, m, v} {
		out := dst[offset:]
		parallel.Chunks(len(vector), HashBlock, func(from, to int) {
			floatbytes.Put(out[4*from:], vector[from:to])
		})
		offset += 4 * len(vector)
	}
	return dst
}

// EncodeRange returns the range r of the encoded state. It reuses buf if that is large enough.
func EncodeRange(buf []byte, r Range, w, m, v []float32, updates uint64) []byte {
	size := int(r.To - r.From)
	out := slices.Grow(buf[:0], size)[:size]

	if r.From < stateHeader {
		header := EncodeState(nil, nil, nil, nil, updates)
		copy(out, header[r.From:])
	}

	eachVector(r, [][]float32{w, m, v}, func(vector []byte, at int64) {
		copy(out[at:], vector)
	})
	return out
}

// eachVector calls do for each vector that overlaps the range r of the encoded state. It passes the vector's
// bytes within the range, and their offset from r.From.
func eachVector(r Range, vectors [][]float32, do func(vector []byte, at int64)) {
	vectorStart := int64(stateHeader)
	for _, x := range vectors {
		b := floatbytes.Of(x)
		vectorEnd := vectorStart + int64(len(b))

		from := max(r.From, vectorStart)
		to := min(r.To, vectorEnd)
		if from < to {
			do(b[from-vectorStart:to-vectorStart], from-r.From)
		}
		vectorStart = vectorEnd
	}
}

// checkState checks the size of an encoded state with n trainable parameters, and its header.
func checkState(size int64, header []byte, n int) error {
	if want := StateSize(n); size != want {
		return fmt.Errorf("the state has %d bytes, but %d trainable parameters need %d: it belongs to another model or method",
			size, n, want)
	}
	if version := binary.LittleEndian.Uint64(header); version != stateVersion {
		return fmt.Errorf("the state has version %d; this program supports %d", version, stateVersion)
	}
	return nil
}
