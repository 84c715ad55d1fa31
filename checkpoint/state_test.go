package checkpoint

import (
	"encoding/binary"
	"slices"
	"strings"
	"testing"
)

func TestStatesOfOthersAreRefused(t *testing.T) {
	b := EncodeState(nil, []float32{1, 2, 3}, []float32{4, 5, 6}, []float32{7, 8, -0.5}, 9)
	if err := checkState(int64(len(b)), b, 3); err != nil {
		t.Error(err)
	}
	if err := checkState(int64(len(b)), b, 4); err == nil || !strings.Contains(err.Error(), "to another model") {
		t.Errorf("with 4 parameters: %v", err)
	}

	binary.LittleEndian.PutUint64(b, 2)
	if err := checkState(int64(len(b)), b, 3); err == nil || !strings.Contains(err.Error(), "version 2") {
		t.Errorf("of version 2: %v", err)
	}
}

// Each element changes the hash, also at the ends of blocks.
func TestTheChecksumsCoverEveryElement(t *testing.T) {
	const n = 2*HashBlock + 5
	vectors := [3][]float32{make([]float32, n), make([]float32, n), make([]float32, n)}
	seen := map[Checksums]bool{ChecksumsOf(vectors[0], vectors[1], vectors[2], 0): true}
	for _, vector := range vectors {
		for _, i := range []int{0, HashBlock - 1, HashBlock, n - 1} {
			vector[i] = 1
			seen[ChecksumsOf(vectors[0], vectors[1], vectors[2], 0)] = true
			vector[i] = 0
		}
	}
	if len(seen) != 13 {
		t.Errorf("%d hashes for 13 states", len(seen))
	}
}

func TestRangesAndRanksCoverAllChunks(t *testing.T) {
	for _, size := range []int64{0, 1, ChunkSize - 1, ChunkSize, ChunkSize + 1, 5*ChunkSize + 7} {
		var at int64
		ranges := Ranges(size)
		for _, r := range ranges {
			if r.From != at || r.To <= r.From || r.To-r.From > ChunkSize {
				t.Errorf("size %d: range %v after %d", size, r, at)
			}
			at = r.To
		}
		if at != size {
			t.Errorf("size %d: the ranges end at %d", size, at)
		}

		for nodes := 1; nodes <= 9; nodes++ {
			var all []int
			for rank := range nodes {
				all = append(all, ChunksOfRank(len(ranges), rank, nodes)...)
			}
			slices.Sort(all)
			if len(all) != len(ranges) || len(slices.Compact(all)) != len(ranges) {
				t.Errorf("%d nodes store chunks %v of %d", nodes, all, len(ranges))
			}
		}
	}
}
