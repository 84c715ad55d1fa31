package checkpoint

import (
	"crypto/sha256"
	"slices"

	"github.com/zeebo/xxh3"

	"carillon/internal/floatbytes"
	"carillon/internal/parallel"
)

// HashBlock is the number of float32 values (1 MiB) in each of the blocks of a state that are hashed separately.
const HashBlock = 1 << 18

// StateHash returns the hash of the parameters w and the optimizer's moments m and v. It hashes each block of
// HashBlock values (float32, little-endian) with XXH3-128, and returns the SHA-256 of the concatenated block hashes
// of w, m and v, in that order.
func StateHash(w, m, v []float32) [32]byte {
	h := NewStateHasher(w, m, v)
	parallel.Chunks(len(w), HashBlock, h.HashRange)
	return h.Sum()
}

// StateHasher computes StateHash block by block, so that a block can be hashed as soon as
// it was changed.
type StateHasher struct {
	vectors [3][]float32
	blocks  int        // number of blocks in each vector
	hashes  [][16]byte // [3 * blocks]: the block hashes of w, then m, then v
}

// NewStateHasher returns a hasher of three vectors of one length.
func NewStateHasher(w, m, v []float32) *StateHasher {
	blocks := blocksOf(len(w))
	return &StateHasher{
		vectors: [3][]float32{w, m, v},
		blocks:  blocks,
		hashes:  make([][16]byte, 3*blocks),
	}
}

// HashRange hashes the elements [from, to) of all three vectors. The range must be exactly one block: HashBlock
// elements, or fewer at the end of the vectors. Blocks may be hashed concurrently.
func (h *StateHasher) HashRange(from, to int) {
	for k, vector := range h.vectors {
		h.hashes[k*h.blocks+from/HashBlock] = hashBlock(vector[from:to])
	}
}

// Sum returns the state's hash. All blocks must have been hashed.
func (h *StateHasher) Sum() [32]byte { return sumOfBlocks(h.hashes) }

func blocksOf(size int) int { return (size + HashBlock - 1) / HashBlock }

func hashBlock(block []float32) [16]byte {
	return xxh3.Hash128(floatbytes.Of(block)).Bytes()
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

// sumPiece is the size in bytes of the pieces into which NextDigest splits an encoded gradient, to hash them in parallel.
const sumPiece = 1 << 20

// NextDigest starts to compute the digest after a step, and returns a function that finishes it:
//
//	SHA-256(prevDigest || XXH3-128 of each piece of canonical || stateHash)
//
// canonical is the step's all-reduced gradient from allreduce.Pack. It is hashed in the background, so it must not
// change until the returned function has returned.
func NextDigest(prevDigest [32]byte, canonical []byte) func(stateHash [32]byte) [32]byte {
	const hashSize = 16

	pieces := make([]byte, (len(canonical)+sumPiece-1)/sumPiece*hashSize)
	hashed := make(chan struct{})
	go func() {
		defer close(hashed)
		parallel.Chunks(len(canonical), sumPiece, func(from, to int) {
			hash := xxh3.Hash128(canonical[from:to]).Bytes()
			copy(pieces[from/sumPiece*hashSize:], hash[:])
		})
	}()

	return func(stateHash [32]byte) [32]byte {
		<-hashed
		return sha256.Sum256(slices.Concat(prevDigest[:], pieces, stateHash[:]))
	}
}
