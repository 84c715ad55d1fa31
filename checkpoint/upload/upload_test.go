package upload

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"carillon/checkpoint"
	"carillon/internal/diskspace"
	"carillon/internal/testtool"
	"carillon/objstore"
)

// aModel writes files and returns their directory and names.
func aModel(t *testing.T) (dir string, names []string) {
	t.Helper()
	dir = t.TempDir()
	weights := make([]byte, pieceSize+12345)
	for i := 0; i < len(weights); i += 997 {
		weights[i] = byte(i * 31)
	}

	for name, data := range map[string][]byte{"config.json": []byte("{}"), "model.safetensors": weights, "empty.txt": nil} {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir, []string{"config.json", "empty.txt", "model.safetensors"}
}

// put stores a model, and returns its hash.
func put(ctx context.Context, store objstore.Store, dir string, names []string, progress Progress) (string, error) {
	m, err := Read(ctx, store, dir, names, nil)
	if err != nil {
		return "", err
	}
	return m.Hash(), m.Put(ctx, store, progress)
}

func nothing(int64, int64) {}

func TestAModelGoesThroughTheStore(t *testing.T) {
	dir, names := aModel(t)
	store := &objstore.Mem{}
	cache := t.TempDir()

	var last, total int64
	hash, err := put(t.Context(), store, dir, names, func(d, n int64) { last, total = d, n })
	if err != nil || last != total || total != pieceSize+12345+2 {
		t.Fatalf("%v; progress %d of %d", err, last, total)
	}
	if again, err := put(t.Context(), store, dir, names, nothing); err != nil || again != hash {
		t.Errorf("once more: %s, %v; want %s", again, err, hash)
	}

	// The goroutines stand for several processes of one machine.
	var wg sync.WaitGroup
	for range 3 {
		wg.Go(func() {
			got, err := Get(context.Background(), store, hash, cache, nothing)
			if err != nil {
				t.Error(err)
				return
			}

			for _, name := range names {
				want, _ := os.ReadFile(filepath.Join(dir, name))
				have, err := os.ReadFile(filepath.Join(got, name))
				if err != nil || !bytes.Equal(want, have) {
					t.Errorf("%s: %d bytes, %v; want %d", name, len(have), err, len(want))
				}
			}
		})
	}
	wg.Wait()
}

// Damaged data in the store is never used.
func TestADamagedModelIsRefused(t *testing.T) {
	dir, names := aModel(t)
	for _, tt := range []struct{ prefix, want string }{{"models/pieces/", "damaged"}, {"models/", "damaged"}} {
		store := &objstore.Mem{}
		cache := t.TempDir()
		hash, err := put(t.Context(), store, dir, names, nothing)
		if err != nil {
			t.Fatal(err)
		}

		spoil(t, store, tt.prefix)
		if got, err := Get(t.Context(), store, hash, cache, nothing); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %s, %v; want %q", tt.prefix, got, err, tt.want)
		}
		if _, err := os.Stat(filepath.Join(cache, hash)); err == nil {
			t.Errorf("%s: the directory is there", tt.prefix)
		}
	}

	_, err := Get(t.Context(), &objstore.Mem{}, "../../etc", t.TempDir(), nothing)
	if err == nil || !strings.Contains(err.Error(), "expected a SHA-256") {
		t.Errorf("an invalid hash gives the error %v", err)
	}
}

func TestAMissingModelPointsToAnUnsharedStore(t *testing.T) {
	_, err := Get(t.Context(), &objstore.Mem{}, objstore.SHA256(nil), t.TempDir(), nothing)
	if !errors.Is(err, objstore.ErrNotExist) || !strings.Contains(err.Error(), "share one store") {
		t.Errorf("the error is %v", err)
	}
}

// spoil replaces the first object under prefix by another of its size.
func spoil(t *testing.T, store objstore.Store, prefix string) {
	t.Helper()
	var victim string
	err := store.List(t.Context(), prefix, func(key string) error {
		if victim == "" && (prefix != "models/" || strings.HasSuffix(key, ".json")) {
			victim = key
		}
		return nil
	})
	data, _, rerr := objstore.ReadAll(t.Context(), store, victim)
	if err != nil || rerr != nil {
		t.Fatal(err, rerr)
	}

	data = append(bytes.Clone(data[:len(data)-1]), data[len(data)-1]^1)
	if err := store.Remove(t.Context(), victim); err != nil {
		t.Fatal(err)
	}
	if err := store.PutIfAbsent(t.Context(), victim, bytes.NewReader(data), int64(len(data))); err != nil {
		t.Fatal(err)
	}
}

// A copy can be truncated or damaged on the disk. It must not stay so forever.
func TestADamagedCopyIsFetchedAgain(t *testing.T) {
	testtool.Long(t)
	dir, names := aModel(t)
	store := &objstore.Mem{}
	cache := t.TempDir()
	hash, err := put(t.Context(), store, dir, names, nothing)
	if err != nil {
		t.Fatal(err)
	}
	copyOf, err := Get(t.Context(), store, hash, cache, nothing)
	if err != nil {
		t.Fatal(err)
	}

	weights := filepath.Join(copyOf, "model.safetensors")
	get := func(why string) {
		t.Helper()
		_, err := Get(t.Context(), store, hash, cache, nothing)
		want, _ := os.ReadFile(filepath.Join(dir, "model.safetensors"))
		if have, rerr := os.ReadFile(weights); err != nil || rerr != nil || !bytes.Equal(want, have) {
			t.Errorf("%s: the file has %d of %d bytes, or others: %v, %v", why, len(have), len(want), err, rerr)
		}
	}

	if err := os.Truncate(weights, 0); err != nil {
		t.Fatal(err)
	}
	get("truncated")
	if err := Recheck(t.Context(), store, hash, cache); err != nil {
		t.Errorf("a good copy is refused: %v", err)
	}

	if err := os.WriteFile(weights, make([]byte, pieceSize+12345), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := Recheck(t.Context(), store, hash, cache); err == nil || !strings.Contains(err.Error(), "damaged") {
		t.Errorf("other bytes: %v, want that the copy is damaged", err)
	}
	get("other bytes")
}

func TestNamesThatLeaveTheFolder(t *testing.T) {
	store := &objstore.Mem{}
	text := []byte(`{"version":1,"files":[{"name":"../x","pieces":[]}]}`)
	hash := objstore.SHA256(text)
	if err := objstore.PutOnce(t.Context(), store, checkpoint.ModelKey(hash), text); err != nil {
		t.Fatal(err)
	}

	if _, err := Get(t.Context(), store, hash, t.TempDir(), nothing); err == nil || !strings.Contains(err.Error(), "plain names") {
		t.Errorf("%v, want a refusal", err)
	}
}

func TestAModelThatDoesNotFitIsNotFetched(t *testing.T) {
	store := &objstore.Mem{}
	text := []byte(`{"version":1,"files":[{"name":"x","pieces":[{"size":9223372036854775807},{"size":9223372036854775807},{"size":3}]}]}`)
	hash := objstore.SHA256(text)
	if err := objstore.PutOnce(t.Context(), store, checkpoint.ModelKey(hash), text); err != nil {
		t.Fatal(err)
	}

	if _, err := Get(t.Context(), store, hash, t.TempDir(), nothing); !errors.Is(err, diskspace.ErrNoRoom) {
		t.Errorf("%v; want %v", err, diskspace.ErrNoRoom)
	}
}

func TestAFileThatChangesIsNotStored(t *testing.T) {
	dir, _ := aModel(t)
	m, err := Read(t.Context(), nil, dir, []string{"config.json"}, nil)
	if err := errors.Join(err, os.WriteFile(filepath.Join(dir, "config.json"), []byte("[]"), 0o644)); err != nil {
		t.Fatal(err)
	}

	if err := m.Put(t.Context(), &objstore.Mem{}, nothing); err == nil || !strings.Contains(err.Error(), "has changed") {
		t.Errorf("%v; want that the file has changed", err)
	}
}

// A cache removes the entries with the oldest times.
func TestGetMarksTheCopyAsUsed(t *testing.T) {
	dir, _ := aModel(t)
	store := &objstore.Mem{}
	cache := t.TempDir()
	old := time.Unix(1e9, 0)
	hash, putErr := put(t.Context(), store, dir, []string{"config.json"}, nothing)
	copyOf, err := Get(t.Context(), store, hash, cache, nothing)
	if err := errors.Join(putErr, err, os.Chtimes(copyOf, old, old)); err != nil {
		t.Fatal(err)
	}

	_, err = Get(t.Context(), store, hash, cache, nothing)
	if info, statErr := os.Stat(copyOf); err != nil || statErr != nil || info.ModTime().Equal(old) {
		t.Errorf("the copy has its old time: %v, %v", err, statErr)
	}
}
