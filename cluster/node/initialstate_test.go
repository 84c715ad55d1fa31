package node

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"testing"

	"carillon/checkpoint"
	"carillon/cluster/wire"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/model"
	"carillon/objstore"
	"carillon/train"
)

// Parameters that the file in the store does not have keep their initial values. A damaged
// file, or one of another model, is an error that names it.
func TestInitialWeightsComeFromTheStore(t *testing.T) {
	var file strings.Builder
	if err := safetensors.Write(&file, safetensors.F32, []safetensors.Tensor{
		{Name: "b", Shape: []int{2}, Data: []float32{5, 6}},
	}); err != nil {
		t.Fatal(err)
	}

	sum := sha256.Sum256([]byte(file.String()))
	hash := hex.EncodeToString(sum[:])
	params := []model.Param{{Name: "a", Shape: []int{1}}, {Name: "b", Shape: []int{2}, Offset: 1}, {Name: "c", Shape: []int{1}, Offset: 3}}

	for _, tt := range []struct {
		name, stored string
		params       []model.Param
		want         string
	}{
		{"intact", file.String(), params, ""},
		{"a bit flipped", strings.Replace(file.String(), `"b"`, `"c"`, 1), params, checkpoint.InitKey(hash) + " is damaged in the store"},
		{"another model", file.String(), params[:1], "tensor b of shape [2] is not a trainable parameter"},
		{
			"another shape", file.String(), []model.Param{{Name: "b", Shape: []int{1, 2}}},
			"tensor b of shape [2] is not a trainable parameter",
		},
	} {
		store := &objstore.Mem{}
		w := []float32{1, 2, 3, 4}
		if err := store.PutIfAbsent(t.Context(), checkpoint.InitKey(hash), strings.NewReader(tt.stored),
			int64(len(tt.stored))); err != nil {
			t.Fatal(err)
		}

		err := loadInitialWeights(t.Context(), store, hash, job.Scale{}, tt.params, w)
		switch {
		case tt.want == "" && (err != nil || !slices.Equal(w, []float32{1, 5, 6, 4})):
			t.Errorf("%s: %v, %v", tt.name, w, err)
		case tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want)):
			t.Errorf("%s: %v; want %s", tt.name, err, tt.want)
		}
	}

	err := loadInitialWeights(t.Context(), &objstore.Mem{}, hash, job.Scale{}, params, make([]float32, 4))
	if err == nil || !strings.Contains(err.Error(), hash) {
		t.Errorf("not in the store: %v", err)
	}
}

// The leader checks this, too, but HEAD may change before a node reads it.
func TestCheckpointOfAnotherJobIsRefused(t *testing.T) {
	store := &objstore.Mem{}
	state := checkpoint.EncodeState(nil, []float32{1}, []float32{2}, []float32{3}, 7)
	sum, err := checkpoint.PutChunk(t.Context(), store, "j", 0, 7, state)
	if err != nil {
		t.Fatal(err)
	}

	size := int64(len(state))
	_, err = checkpoint.Commit(t.Context(), store, checkpoint.Head{}, checkpoint.Manifest{
		Job:      "j",
		Identity: "ee",
		Step:     7,
		Digest:   sum,
		Size:     size,
		Chunks:   []checkpoint.Chunk{{SHA256: sum, Size: size}},
		Hashes:   checkpoint.HashesOf([]float32{1}, []float32{2}, []float32{3}),
	})
	if err != nil {
		t.Fatal(err)
	}

	for identity, want := range map[string]error{"ee": nil, "ff": checkpoint.ErrOtherJob} {
		info := wire.JobInfo{ID: "j", Identity: identity}
		_, err := loadCheckpoint(t.Context(), store, info, train.State{W: make([]float32, 1)})
		if !errors.Is(err, want) {
			t.Errorf("identity %s: the error is %v, want %v", identity, err, want)
		}
	}
}
