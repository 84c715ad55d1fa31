package checkpoint

import (
	"errors"
	"slices"
	"testing"

	"carillon/objstore"
)

func vectors(size int) (w, m, v []float32) {
	all := make([]float32, 3*size)
	for i := range all {
		all[i] = float32(i)
	}
	return all[:size], all[size : 2*size], all[2*size:]
}

func TestHashesOfAStreamAreThoseOfTheVectors(t *testing.T) {
	for _, size := range []int{1, HashBlock, HashBlock + 5} {
		w, m, v := vectors(size)
		stream := newStreamHasher(StateSize(size))
		for piece := range slices.Chunk(EncodeState(nil, w, m, v, 3), 100_003) {
			stream.Write(piece)
		}

		want := Hashes{HashesOf(w, m, v).State, HashesOf(w, nil, nil).Weights}
		if stream.hashes() != want || HashesOf(w, m, v) != want {
			t.Errorf("%d parameters: %v and %v, want %v", size, stream.hashes(), HashesOf(w, m, v), want)
		}
	}
}

// withState returns a checkpoint of ten parameters, in which a byte may have changed before its chunk was hashed.
func withState(step uint64, flipAt int) testCheckpoint {
	w, m, v := vectors(10)
	c := newCheckpoint(0, step)
	c.state = EncodeState(nil, w, m, v, step)
	c.Hashes = HashesOf(w, m, v)
	c.Size = StateSize(10)
	if flipAt > 0 {
		c.state[flipAt] ^= 1
	}

	c.Digest = objstore.SHA256(c.state)
	c.Chunks = []Chunk{{0, c.Digest, c.Size}}
	return c
}

func TestCheckpointWithoutItsHashIsDamaged(t *testing.T) {
	for flipAt, inWeights := range map[int]bool{stateHeader + 5: true, stateHeader + 100: false} {
		store := &objstore.Mem{}
		mustSave(t, store, Head{}, withState(1, 0))
		mustSave(t, store, Head{}, withState(2, flipAt))

		newest, _ := Latest(t.Context(), store, id)
		w, m, v := vectors(10)
		_, restore := ReadVectors(t.Context(), store, newest, w, m, v)
		_, export := ReadVectors(t.Context(), store, newest, w, nil, nil)
		_, check := Check(t.Context(), store, id)
		if !errors.Is(restore, ErrDamaged) || errors.Is(export, ErrDamaged) != inWeights || !errors.Is(check, ErrDamaged) {
			t.Errorf("byte %d: restore: %v; export: %v; check: %v", flipAt, restore, export, check)
		}

		if back, err := Recover(t.Context(), store, id); back == nil || back.To != Name(0, 1) {
			t.Errorf("byte %d: it goes back %v, %v", flipAt, back, err)
		}
	}
}
