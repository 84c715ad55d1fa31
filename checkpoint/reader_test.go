package checkpoint

import (
	"crypto/sha256"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"carillon/internal/floatbytes"
	"carillon/internal/testtool"
	"carillon/objstore"
	"carillon/objstore/dir"
)

// checkpoint/FORMAT.md has all that another program needs: read_checkpoint.py reads a checkpoint.
func TestAnotherLanguageReadsACheckpoint(t *testing.T) {
	python, err := exec.LookPath("python3")
	if err != nil {
		t.Skip("no python3 here to run read_checkpoint.py")
	}

	folder := t.TempDir()
	store, err := dir.Open(folder)
	if err != nil {
		t.Fatal(err)
	}

	w := make([]float32, 3<<20) // With the moments, the state has several chunks.
	for i := range w {
		w[i] = float32(i) * 0.5
	}
	moments := make([]float32, len(w))

	p := testCheckpoint{
		Manifest: Manifest{
			Job:      id,
			Identity: objstore.SHA256([]byte("i")),
			Step:     7,
			Size:     StateSize(len(w)),
			Params:   []Param{{"a", []int{1 << 20}}, {"b", []int{2, 1 << 20}}},
		},
		state: EncodeState(nil, w, moments, moments, 6),
	}
	p.Digest = objstore.SHA256(p.state)
	p.Hashes = HashesOf(w, moments, moments)
	for i, r := range Ranges(p.Size) {
		p.Chunks = append(p.Chunks, Chunk{i, objstore.SHA256(p.state[r.From:r.To]), r.To - r.From})
	}
	mustSave(t, store, term(1), p)

	read := func() (string, error) {
		out, err := testtool.Command(t, python, "read_checkpoint.py", folder, string(id)).CombinedOutput()
		return string(out), err
	}
	got, err := read()
	want := fmt.Sprintf("job %s, step 7, 6 updates, state version 1, digest %s\n%x [1048576] a\n%x [2, 1048576] b\n", id, p.Digest,
		sha256.Sum256(floatbytes.Of(w[:1<<20])), sha256.Sum256(floatbytes.Of(w[1<<20:])))
	if err != nil || got != want {
		t.Errorf("%v\n%s\nwant\n%s", err, got, want)
	}

	damageChunk(t, store, p)
	if got, err := read(); err == nil || !strings.Contains(got, "is damaged") {
		t.Errorf("a damaged chunk: %v, %s", err, got)
	}
}

// A large state is stored and read without memory for its encoded form.
func TestPartsOfAState(t *testing.T) {
	const n = 1<<21 + 3 // three chunks and a few bytes
	var vectors, read [3][]float32
	for k := range vectors {
		vectors[k] = make([]float32, n)
		read[k] = make([]float32, n)
		for i := range vectors[k] {
			vectors[k][i] = float32(3*i + k)
		}
	}

	whole := EncodeState(nil, vectors[0], vectors[1], vectors[2], 9)
	p := testCheckpoint{Manifest: Manifest{
		Job:      id,
		Identity: objstore.SHA256([]byte("i")),
		Step:     7,
		Digest:   objstore.SHA256(whole),
		Size:     int64(len(whole)),
	}}
	p.Hashes = HashesOf(vectors[0], vectors[1], vectors[2])
	for i, r := range Ranges(p.Size) {
		part := EncodeRange(nil, r, vectors[0], vectors[1], vectors[2], 9)
		if !slices.Equal(part, whole[r.From:r.To]) {
			t.Errorf("chunk %d differs", i)
		}
		p.state = append(p.state, part...)
		p.Chunks = append(p.Chunks, Chunk{i, objstore.SHA256(part), r.To - r.From})
	}

	store := &objstore.Mem{}
	mustSave(t, store, term(1), p)
	m, err := Latest(t.Context(), store, id)
	if err != nil {
		t.Fatal(err)
	}

	updates, err := ReadVectors(t.Context(), store, m, read[0], read[1], read[2])
	if err != nil || updates != 9 || !slices.Equal(read[0], vectors[0]) || !slices.Equal(read[1], vectors[1]) ||
		!slices.Equal(read[2], vectors[2]) {
		t.Errorf("%d updates, %v; or other numbers", updates, err)
	}

	if _, err := ReadVectors(t.Context(), store, m, read[0][1:], nil, nil); err == nil || !strings.Contains(err.Error(), "another model") {
		t.Errorf("into fewer numbers: %v", err)
	}
}
