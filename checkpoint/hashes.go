package checkpoint

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/zeebo/xxh3"

	"carillon/internal/floatbytes"
	"carillon/internal/parallel"
)

// HashBlock is the number of float32 values (1 MiB) in each of the blocks of a state that are hashed separately.
const HashBlock = 1 << 18

// Hashes identify the values of a state as the optimizer produced them. The chunks' hashes are not enough: they are
// computed only when a chunk is stored, so a bit that has flipped in memory since the optimizer step would be
// hashed as if it were right (cluster/PROTOCOL.md#a-checkpoint-has-the-hash-of-its-state).
//
// Each is the SHA-256, in hex, of the XXH3-128 hashes of all blocks of HashBlock values.
type Hashes struct {
	State   string `json:"state_hash,omitempty"`   // hash of the parameters and both moments
	Weights string `json:"weights_hash,omitempty"` // hash of the parameters alone, which are all that an export reads
}

func blocksOf(size int) int { return (size + HashBlock - 1) / HashBlock }

// HashesOf returns the hashes of the parameters w and the moments m and v. If m and v are nil, only Weights is meaningful.
func HashesOf(w, m, v []float32) Hashes {
	var blocks [][16]byte
	for _, vector := range [][]float32{w, m, v} {
		hashes := make([][16]byte, blocksOf(len(vector)))
		parallel.Chunks(len(vector), HashBlock, func(from, to int) {
			hashes[from/HashBlock] = xxh3.Hash128(floatbytes.Of(vector[from:to])).Bytes()
		})
		blocks = append(blocks, hashes...)
	}
	return hashesOfBlocks(blocks, len(w))
}

// hashesOfBlocks computes a state's Hashes from the hashes of its blocks, of which the weights' come first. size is
// the number of parameters.
func hashesOfBlocks(blocks [][16]byte, size int) Hashes {
	state := sumOfBlocks(blocks)
	weights := sumOfBlocks(blocks[:blocksOf(size)])
	return Hashes{State: hex.EncodeToString(state[:]), Weights: hex.EncodeToString(weights[:])}
}

// sumOfBlocks returns the SHA-256 of the concatenated block hashes.
func sumOfBlocks(hashes [][16]byte) [32]byte {
	all := sha256.New()
	for _, hash := range hashes {
		all.Write(hash[:])
	}
	return [32]byte(all.Sum(nil))
}

// statePart says how much of a state is read and verified.
type statePart int

const (
	weightsOnly statePart = iota
	weightsAndMoments
)

// checkHashes compares the hashes of the values that were read with the hashes in the manifest. It returns
// ErrDamaged if they differ in the given part of the state.
func (m Manifest) checkHashes(got Hashes, part statePart) error {
	want := m.Hashes
	if got.Weights == want.Weights && (part == weightsOnly || got.State == want.State) {
		return nil
	}
	return damagef("checkpoint %s is damaged: its values do not have the hash of the state that was saved; "+
		"a machine that stored it may have bad memory", m.Name())
}

// streamHasher computes the Hashes of an encoded state that is written to it in order.
type streamHasher struct {
	size   int   // number of parameters
	offset int64 // bytes written
	block  *xxh3.Hasher
	blocks [][16]byte
}

func newStreamHasher(stateSize int64) *streamHasher {
	const bytesPerParameter = 3 * 4 // a weight and two moments
	return &streamHasher{size: int((stateSize - stateHeader) / bytesPerParameter), block: xxh3.New()}
}

func (h *streamHasher) Write(b []byte) (int, error) {
	if h.size <= 0 { // A state without parameters has no blocks.
		return len(b), nil
	}

	for rest := b; len(rest) > 0; {
		left := h.leftInBlock()
		n := min(int64(len(rest)), left)

		if h.offset >= stateHeader {
			_, _ = h.block.Write(rest[:n]) // never fails
			if n == left {
				h.blocks = append(h.blocks, h.block.Sum128().Bytes())
				h.block.Reset()
			}
		}

		h.offset += n
		rest = rest[n:]
	}
	return len(b), nil
}

// leftInBlock returns the number of bytes left in the header or in the current block. An encoded state is a header,
// which is not hashed, followed by three equally long vectors. A block ends after HashBlock values, or with its vector.
func (h *streamHasher) leftInBlock() int64 {
	if h.offset < stateHeader {
		return stateHeader - h.offset
	}

	vector := 4 * int64(h.size)
	at := (h.offset - stateHeader) % vector
	return min(4*HashBlock-at%(4*HashBlock), vector-at)
}

func (h *streamHasher) hashes() Hashes { return hashesOfBlocks(h.blocks, h.size) }
