package checkpoint

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"sync"

	"carillon/checkpoint/checksum"
	"carillon/internal/floatbytes"
	"carillon/internal/parallel"
)

// Checksums are the checksums of a state's parameters and of its two moments, or of the same range of all three. Nodes compare
// states by them, because they are the same however the state is divided among cores or devices (package checksum).
type Checksums [3]uint64

// ChecksumsOf returns the checksums of a range of the parameters w and the moments m and v. first is the index at which the
// range begins. It uses all cores.
func ChecksumsOf(w, m, v []float32, first int) (total Checksums) {
	var mu sync.Mutex
	parallel.Chunks(len(w), HashBlock, func(from, to int) {
		part := ChecksumsOfBlock(w[from:to], m[from:to], v[from:to], first+from)

		mu.Lock()
		defer mu.Unlock()
		total.Add(part)
	})
	return total
}

// ChecksumsOfBlock is ChecksumsOf on one core.
func ChecksumsOfBlock(w, m, v []float32, first int) Checksums {
	return Checksums{checksum.Of(w, first), checksum.Of(m, first), checksum.Of(v, first)}
}

// Add adds the checksums of another range.
func (c *Checksums) Add(other Checksums) {
	for i := range c {
		c[i] += other[i]
	}
}

// Append appends the checksums to b: 24 bytes, little-endian.
func (c Checksums) Append(b []byte) []byte {
	for _, sum := range c {
		b = binary.LittleEndian.AppendUint64(b, sum)
	}
	return b
}

// ReadChecksums reads what Append has written. b must have at least 24 bytes.
func ReadChecksums(b []byte) (c Checksums) {
	for i := range c {
		c[i] = binary.LittleEndian.Uint64(b[8*i:])
	}
	return c
}

// InitialDigest returns the digest of a job's state before the first step.
func InitialDigest(identity, base, data [32]byte, params []float32) [32]byte {
	h := sha256.New()
	h.Write(identity[:])
	h.Write(base[:])
	h.Write(data[:])
	for block := range slices.Chunk(params, HashBlock) {
		h.Write(floatbytes.Of(block))
	}
	return [32]byte(h.Sum(nil))
}

// NextDigest returns the digest after a step, given the checksums of the state that the step has produced.
func NextDigest(previous [32]byte, state Checksums) [32]byte {
	return sha256.Sum256(state.Append(previous[:]))
}
