package upload

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"carillon/internal/testtool"
	"carillon/objstore"
)

// nodeStore is a store with the permissions of a node: it removes nothing, and of a job's inputs it
// writes only reports.
type nodeStore struct{ objstore.Store }

var errForbidden = errors.New("forbidden")

func (nodeStore) Remove(context.Context, string) error { return errForbidden }

func (s nodeStore) PutIfAbsent(ctx context.Context, key string, r io.Reader, size int64) error {
	if !strings.HasPrefix(key, "_damaged/") {
		return errForbidden
	}
	return s.Store.PutIfAbsent(ctx, key, r, size)
}

// The next submission replaces what a node has found damaged, and downloads nothing else.
func TestADamagedObjectIsReplacedByTheNextPut(t *testing.T) {
	testtool.Long(t)
	dir, names := aModel(t)
	for _, prefix := range []string{"models/pieces/", "models/"} {
		store := &objstore.Mem{}
		gets := 0
		hash, err := put(t.Context(), store, dir, names, nothing)
		if err != nil {
			t.Fatal(err)
		}

		spoil(t, store, prefix)
		_, err = Get(t.Context(), nodeStore{store}, hash, t.TempDir(), nothing)
		if err == nil || !strings.Contains(err.Error(), "submit the job again, which replaces") {
			t.Errorf("%s: %v; want advice", prefix, err)
		}

		counted := objstore.Instrument(store, func(call, _ string, _ time.Duration, bytes int64) {
			if call == "get" && bytes > 0 {
				gets++
			}
		})
		if _, err := put(t.Context(), counted, dir, names, nothing); err != nil || gets != 1 {
			t.Errorf("%s: %v, after downloading %d objects; want one", prefix, err, gets)
		}

		if _, err := Get(t.Context(), nodeStore{store}, hash, t.TempDir(), nothing); err != nil {
			t.Errorf("%s, after the next Put: %v", prefix, err)
		}
	}
}
