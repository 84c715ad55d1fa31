package checkpoint

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"math"
	"runtime"
	"slices"
	"testing"

	"carillon/checkpoint/checksum"

	"github.com/zeebo/xxh3"
)

// Hashes and digests are those that checkpoint/FORMAT.md defines, on any number of cores.
func TestHashesAreThoseOfTheFormatOnAnyCores(t *testing.T) {
	for _, n := range []int{0, 1, HashBlock, HashBlock + 5} {
		vectors, plain := numbers(n)
		whole := bytes.Join(plain[:], nil)
		before := [32]byte{1, 2}
		hash := plainHash(plain)
		state := hex.EncodeToString(hash[:])

		chained := before[:]
		for _, vector := range vectors {
			chained = binary.LittleEndian.AppendUint64(chained, checksum.Of(vector, 0))
		}
		digest := sha256.Sum256(chained)

		for _, cores := range []int{1, 4} {
			was := runtime.GOMAXPROCS(cores)
			if got := HashesOf(vectors[0], vectors[1], vectors[2]).State; got != state {
				t.Errorf("%d elements on %d cores: state %s, want %s", n, cores, got, state)
			}
			if got := NextDigest(before, ChecksumsOf(vectors[0], vectors[1], vectors[2], 0)); got != digest {
				t.Errorf("%d elements on %d cores: digest %x, want %x", n, cores, got, digest)
			}
			b := EncodeState([]byte("before"), vectors[0], vectors[1], vectors[2], 5)
			if !bytes.HasPrefix(b, []byte("before")) || !bytes.Equal(b[len("before")+stateHeader:], whole) {
				t.Errorf("%d elements on %d cores: the encoding is not the vectors one after the other", n, cores)
			}
			runtime.GOMAXPROCS(was)
		}
	}
}

// numbers makes three vectors, and their bytes.
func numbers(n int) (vectors [3][]float32, plain [3][]byte) {
	for i := range vectors {
		vectors[i] = make([]float32, n)
		for k := range vectors[i] {
			vectors[i][k] = float32(k*(i+3)%1013) - 500
			plain[i] = binary.LittleEndian.AppendUint32(plain[i], math.Float32bits(vectors[i][k]))
		}
	}
	return vectors, plain
}

// plainHash computes Hashes.State without concurrency, from the vectors' bytes.
func plainHash(vectors [3][]byte) [32]byte {
	var hashes []byte
	for _, v := range vectors {
		for block := range slices.Chunk(v, 1<<20) {
			hash := xxh3.Hash128(block).Bytes()
			hashes = append(hashes, hash[:]...)
		}
	}
	return sha256.Sum256(hashes)
}
