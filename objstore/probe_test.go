package objstore_test

import (
	"bytes"
	"context"
	"io"
	"slices"
	"strings"
	"testing"

	"carillon/objstore"
)

// faultyStore is a Mem with replaceable calls, to break one promise.
type faultyStore struct {
	*objstore.Mem
	put  func(m *objstore.Mem, ctx context.Context, key string, value []byte) error
	swap func(m *objstore.Mem, ctx context.Context, key, old string, value []byte) (string, error)
	get  func(m *objstore.Mem, ctx context.Context, key string, off, n int64) (io.ReadCloser, objstore.Info, error)
	list func(keys []string) []string
}

func (s faultyStore) PutIfAbsent(ctx context.Context, key string, r io.Reader, size int64) error {
	if s.put == nil {
		return s.Mem.PutIfAbsent(ctx, key, r, size)
	}

	b, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	return s.put(s.Mem, ctx, key, b)
}

func (s faultyStore) CompareAndSwap(ctx context.Context, key, old string, value []byte) (string, error) {
	if s.swap == nil {
		return s.Mem.CompareAndSwap(ctx, key, old, value)
	}
	return s.swap(s.Mem, ctx, key, old, value)
}

func (s faultyStore) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, objstore.Info, error) {
	if s.get == nil {
		return s.Mem.Get(ctx, key, off, n)
	}
	return s.get(s.Mem, ctx, key, off, n)
}

func (s faultyStore) List(ctx context.Context, prefix string, fn func(string) error) error {
	var keys []string
	err := s.Mem.List(ctx, prefix, func(key string) error {
		keys = append(keys, key)
		return nil
	})
	if err != nil {
		return err
	}

	if s.list != nil {
		keys = s.list(keys)
	}
	for _, key := range keys {
		if err := fn(key); err != nil {
			return err
		}
	}
	return nil
}

// overwrite is a put of a server that ignores conditions.
func overwrite(m *objstore.Mem, ctx context.Context, key string, value []byte) error {
	if err := m.Remove(ctx, key); err != nil {
		return err
	}
	return m.PutIfAbsent(ctx, key, bytes.NewReader(value), int64(len(value)))
}

func TestProbeFindsBrokenPromises(t *testing.T) {
	for _, tt := range []struct {
		name, broken string
		store        faultyStore
	}{
		{"overwrites", "an existing object is not overwritten", faultyStore{put: overwrite}},
		{
			"overwrites large objects", "an existing object of 8 MiB is not overwritten",
			faultyStore{put: func(m *objstore.Mem, ctx context.Context, key string, value []byte) error {
				if len(value) > 1<<20 {
					return overwrite(m, ctx, key, value)
				}
				return m.PutIfAbsent(ctx, key, bytes.NewReader(value), int64(len(value)))
			}},
		},
		{
			"reports success for a create that failed", "of concurrent creates, one succeeds",
			faultyStore{put: func(m *objstore.Mem, ctx context.Context, key string, value []byte) error {
				err := m.PutIfAbsent(ctx, key, bytes.NewReader(value), int64(len(value)))
				if strings.HasSuffix(key, "/race") {
					return nil
				}
				return err
			}},
		},
		{
			"swaps with any tag", "a swap with an old tag fails",
			faultyStore{swap: func(m *objstore.Mem, ctx context.Context, key, _ string, value []byte) (string, error) {
				return objstore.SHA256(value), overwrite(m, ctx, key, value)
			}},
		},
		{
			"ignores ranges", "a range of bytes can be read",
			faultyStore{get: func(m *objstore.Mem, ctx context.Context, key string, _, _ int64) (io.ReadCloser, objstore.Info, error) {
				return m.Get(ctx, key, 0, -1)
			}},
		},
		{
			"lists late", "a listing is complete and in order",
			faultyStore{list: func(keys []string) []string { return keys[:max(0, len(keys)-1)] }},
		},
		{
			"lists in wrong order", "a listing is complete and in order",
			faultyStore{list: func(keys []string) []string {
				slices.Reverse(keys)
				return keys
			}},
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tt.store.Mem = &objstore.Mem{}
			promises := objstore.Probe(t.Context(), tt.store)

			i := slices.IndexFunc(promises, func(p objstore.Promise) bool { return p.Name == tt.broken })
			if i < 0 || promises[i].Err == nil {
				t.Fatalf("Probe did not find that %q is broken: %v", tt.broken, promises)
			}
			if err := objstore.Broken(promises); err == nil || !strings.Contains(err.Error(), tt.broken) {
				t.Errorf("Broken: %v", err)
			}
		})
	}
}

func TestProbeLeavesNothing(t *testing.T) {
	m := &objstore.Mem{}
	if err := objstore.Broken(objstore.Probe(t.Context(), m)); err != nil {
		t.Fatal(err)
	}

	err := m.List(t.Context(), "", func(key string) error {
		t.Errorf("%s is left", key)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
