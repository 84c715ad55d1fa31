package upload

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/checkpoint"
	"carillon/internal/testtool"
	"carillon/objstore"
)

// hookedStore calls a function before each Get, which fails if the function does.
type hookedStore struct {
	objstore.Store
	beforeGet func(ctx context.Context, key string) error
}

func (s hookedStore) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, objstore.Info, error) {
	if err := s.beforeGet(ctx, key); err != nil {
		return nil, objstore.Info{}, err
	}
	return s.Store.Get(ctx, key, off, n)
}

func keyOf(text string) string {
	return checkpoint.ModelPieceKey(objstore.SHA256([]byte(text)))
}

// storePieces stores a model whose only file, named weights, has a piece for each text.
func storePieces(t *testing.T, texts ...string) (manifest, objstore.Store) {
	t.Helper()

	store := &objstore.Mem{}
	weights := file{Name: "weights"}
	for _, text := range texts {
		if err := objstore.PutOnce(t.Context(), store, keyOf(text), []byte(text)); err != nil {
			t.Fatal(err)
		}
		weights.Pieces = append(weights.Pieces, piece{SHA256: objstore.SHA256([]byte(text)), Size: int64(len(text))})
	}
	return manifest{Version: 1, Files: []file{weights}}, store
}

func TestTheFirstPieceMayArriveLast(t *testing.T) {
	m, store := storePieces(t, "one ", "two ", "three ", "four ", "five ", "six")

	othersDone := make(chan struct{})
	progress := func(done, total int64) {
		if total-done == int64(len("one ")) {
			close(othersDone)
		}
	}
	holdFirst := func(ctx context.Context, key string) error {
		if key == keyOf("one ") {
			select {
			case <-othersDone:
			case <-ctx.Done():
			}
		}
		return ctx.Err()
	}

	dir := filepath.Join(t.TempDir(), "model")
	if err := m.fetch(testtool.Context(t), hookedStore{Store: store, beforeGet: holdFirst}, dir, progress); err != nil {
		t.Fatal(err)
	}

	got, err := os.ReadFile(filepath.Join(dir, "weights"))
	if err != nil || string(got) != "one two three four five six" {
		t.Errorf("the file has %q, %v", got, err)
	}
}

func TestAFailedPieceEndsTheOthersAndLeavesNothing(t *testing.T) {
	m, store := storePieces(t, "one", "two", "three")

	failLast := func(ctx context.Context, key string) error {
		if key == keyOf("three") {
			return errForbidden
		}
		<-ctx.Done()
		return ctx.Err()
	}

	cache := t.TempDir()
	err := m.fetch(testtool.Context(t), hookedStore{Store: store, beforeGet: failLast}, filepath.Join(cache, "model"), nothing)
	if !errors.Is(err, errForbidden) {
		t.Errorf("got %v; want the error of the piece", err)
	}
	if left, err := os.ReadDir(cache); err != nil || len(left) > 0 {
		t.Errorf("the cache has %v, %v; want nothing", left, err)
	}
}

func TestDamageIsReportedWhileAllRequestsAreInUse(t *testing.T) {
	m, store := storePieces(t, "one")
	spoil(t, store, "models/pieces/")

	err := m.fetch(testtool.Context(t), objstore.LimitConcurrency(1, store), filepath.Join(t.TempDir(), "model"), nothing)
	if err == nil || !strings.Contains(err.Error(), "submit the job again, which replaces") {
		t.Errorf("got %v; want reported damage", err)
	}
}
