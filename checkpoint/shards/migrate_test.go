package shards

import (
	"errors"
	"path/filepath"
	"slices"
	"testing"

	"carillon/objstore"
)

func TestAShardThatIsOneObject(t *testing.T) {
	ctx := t.Context()
	s := newShard(t)
	want := s.put(t, &objstore.Mem{})

	content := slices.Clone(s.data)
	store := &objstore.Mem{}
	if err := objstore.PutOnce(ctx, store, wholeKey(s.hash), content); err != nil {
		t.Fatal(err)
	}

	got, err := Stat(ctx, store, s.hash)
	if err != nil || got.EpochExamples != want.EpochExamples || got.ValidationExamples != want.ValidationExamples {
		t.Errorf("Stat gives %+v, %v; want the counts of %+v", got, err, want)
	}
	if err := s.fetch(t, store, filepath.Join(t.TempDir(), "fetched")); err != nil {
		t.Error(err)
	}

	// A damaged one is noticed, and storing the shard again repairs it.
	content[len(content)/2]++
	store = &objstore.Mem{}
	if err := objstore.PutOnce(ctx, store, wholeKey(s.hash), content); err != nil {
		t.Fatal(err)
	}

	path := filepath.Join(t.TempDir(), "fetched")
	if err := s.fetch(t, store, path); !errors.Is(err, ErrDamaged) {
		t.Errorf("fetching a damaged shard: %v", err)
	}
	s.put(t, store)
	if err := s.fetch(t, store, path); err != nil {
		t.Error(err)
	}
}
