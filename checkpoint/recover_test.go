package checkpoint

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"carillon/objstore"
)

// damageChunk replaces the last chunk of a checkpoint by other bytes.
func damageChunk(t *testing.T, store objstore.Store, p testCheckpoint) {
	t.Helper()
	key := chunkKey(id, p.Generation, p.Step, p.Chunks[len(p.Chunks)-1].SHA256)
	if err := store.Remove(t.Context(), key); err != nil {
		t.Fatal(err)
	}
	if err := store.PutIfAbsent(t.Context(), key, strings.NewReader("rust"), 4); err != nil {
		t.Fatal(err)
	}
}

func TestRecoverGoesBackToAnIntactCheckpoint(t *testing.T) {
	onEveryStore(t, func(t *testing.T, empty func() objstore.Store) {
		store := empty()
		if _, err := Recover(t.Context(), store, id); !errors.Is(err, objstore.ErrNotExist) {
			t.Errorf("an empty store: %v, want ErrNotExist", err)
		}

		saved := map[uint64]testCheckpoint{}
		for step := uint64(10); step <= 40; step += 10 {
			saved[step] = newCheckpoint(0, step)
			mustSave(t, store, term(3), saved[step])
		}
		if r, err := Recover(t.Context(), store, id); r != nil || err != nil {
			t.Fatalf("nothing is damaged: %+v, %v", r, err)
		}

		damageChunk(t, store, saved[40])
		damageChunk(t, store, saved[30])
		r, err := Recover(t.Context(), store, id)
		if err != nil || r.From != Name(0, 40) || r.To != Name(0, 20) || r.Lost != 20 || !errors.Is(r.Damage, ErrDamaged) {
			t.Fatalf("%+v, %v", r, err)
		}
		wantLatest(t, store, 20)

		if _, err := save(t.Context(), store, term(9), newCheckpoint(0, 50)); !errors.Is(err, ErrDeposed) {
			t.Errorf("the old ledger: %v, want ErrDeposed", err)
		}

		// The next ledger claims the store, and saves the lost steps again.
		h, err := Claim(t.Context(), store, id, Head{Term: 1})
		if err != nil || h.Generation != 1 || h.Step != 20 {
			t.Fatal(h, err)
		}
		mustSave(t, store, Head{Incarnation: h.Incarnation, Term: 1}, newCheckpoint(1, 30))
	})
}

// The start is always intact, because it follows from the recipe.
func TestRecoverGoesBackToTheStart(t *testing.T) {
	store := &objstore.Mem{}
	p := newCheckpoint(0, 10)
	mustSave(t, store, term(1), p)
	damageChunk(t, store, p)

	r, err := Recover(t.Context(), store, id)
	if err != nil || r == nil || r.To != "" || r.Lost != 10 || !strings.Contains(r.String(), "RESTARTING") {
		t.Fatalf("%+v, %v", r, err)
	}

	if h := mustHead(t, store); h.Manifest != "" || h.Step != 0 || h.Generation != 1 {
		t.Errorf("HEAD is at %v and names %q", h, h.Manifest)
	}
	if _, err := Latest(t.Context(), store, id); !errors.Is(err, objstore.ErrNotExist) {
		t.Errorf("%v, want that nothing is saved", err)
	}

	mustSave(t, store, Head{Incarnation: 2, Term: 1}, newCheckpoint(1, 10))
}

func TestPinnedCheckpointsStay(t *testing.T) {
	onEveryStore(t, func(t *testing.T, empty func() objstore.Store) {
		store := empty()
		for step := uint64(10); step <= 40; step += 10 {
			mustSave(t, store, term(1), newCheckpoint(0, step))
		}

		prune := func() (left []uint64) {
			if err := Prune(t.Context(), store, id, KeepPolicy{Last: 1}, func([]string) error { return nil }); err != nil {
				t.Fatal(err)
			}

			all, err := List(t.Context(), store, id)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range all {
				left = append(left, m.Step)
			}
			return left
		}

		for range 2 {
			if err := Pin(t.Context(), store, id, Name(0, 20)); err != nil {
				t.Fatal(err)
			}
		}

		if err := Pin(t.Context(), store, id, Name(0, 25)); err == nil || !strings.Contains(err.Error(), "not stored") {
			t.Errorf("pin a missing checkpoint: %v", err)
		}
		if err := Pin(t.Context(), store, id, "twenty"); err == nil || !strings.Contains(err.Error(), "not the name of a checkpoint") {
			t.Errorf("pin an invalid name: %v", err)
		}

		if left := prune(); !slices.Equal(left, []uint64{20, 40}) {
			t.Errorf("%v are left, want 20 and 40", left)
		}

		if err := Unpin(t.Context(), store, id, Name(0, 20)); err != nil {
			t.Fatal(err)
		}
		if left := prune(); !slices.Equal(left, []uint64{40}) {
			t.Errorf("%v are left, want 40", left)
		}
		if _, err := Check(t.Context(), store, id); err != nil {
			t.Error(err)
		}
	})
}

// The job is running after all, and saves at any call of Recover: its new checkpoint stays
// HEAD.
func TestRecoverBesideAJobThatSaves(t *testing.T) {
	for call := 1; ; call++ {
		store := &objstore.Mem{}
		bad := newCheckpoint(0, 20)
		mustSave(t, store, term(1), newCheckpoint(0, 10))
		mustSave(t, store, term(1), bad)
		damageChunk(t, store, bad)

		var saved error
		s := &stopping{Store: store, left: call, meanwhile: func() { _, saved = save(t.Context(), store, term(1), newCheckpoint(0, 30)) }}
		r, err := Recover(t.Context(), s, id)

		h := mustHead(t, store)
		switch {
		case s.left > 0 || errors.Is(saved, ErrDeposed): // nothing was saved, or too late
			if err != nil || r == nil || r.To != Name(0, 10) || h.Step != 10 {
				t.Errorf("call %d: %+v, %v; HEAD is at %v", call, r, err, h)
			}
		case saved != nil || r != nil || h.Step != 30 || (err != nil && !errors.Is(err, ErrMoved)):
			t.Errorf("saved before call %d (%v): %+v, %v; HEAD is at %v", call, saved, r, err, h)
		}

		if s.left > 0 {
			return // every call was tested
		}
	}
}

// A byte that is corrupted once in transit does not count as damage.
func TestRecoverReadsAgain(t *testing.T) {
	store := &objstore.Mem{}
	p := newCheckpoint(0, 20)
	mustSave(t, store, term(1), newCheckpoint(0, 10))
	mustSave(t, store, term(1), p)

	once := &flickering{Store: store, key: chunkKey(id, 0, 20, p.Chunks[0].SHA256)}
	if r, err := Recover(t.Context(), once, id); r != nil || err != nil || !once.done {
		t.Errorf("%+v, %v", r, err)
	}
	wantLatest(t, store, 20)
}

// flickering returns an object damaged once.
type flickering struct {
	objstore.Store
	key  string
	done bool
}

func (f *flickering) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, objstore.Info, error) {
	if key == f.key && !f.done {
		f.done = true
		return damaged{f.Store, key}.Get(ctx, key, off, n)
	}
	return f.Store.Get(ctx, key, off, n)
}

// An object that a proxy reports as missing, but the store lists, is no damage.
func TestNotFoundFromAProxyIsNoDamage(t *testing.T) {
	store := &objstore.Mem{}
	p := newCheckpoint(0, 20)
	mustSave(t, store, term(1), newCheckpoint(0, 10))
	mustSave(t, store, term(1), p)

	for _, hidden := range []string{chunkKey(id, 0, 20, p.Chunks[0].SHA256), mustHead(t, store).Manifest} {
		if r, err := Recover(t.Context(), hiding{store, hidden}, id); r != nil || !errors.Is(err, objstore.ErrTemporary) {
			t.Errorf("%s: %+v, %v, want ErrTemporary", hidden, r, err)
		}
	}
	wantLatest(t, store, 20)
}

// hiding reports one object as missing.
type hiding struct {
	objstore.Store
	key string
}

func (h hiding) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, objstore.Info, error) {
	if key == h.key {
		return nil, objstore.Info{}, objstore.ErrNotExist
	}
	return h.Store.Get(ctx, key, off, n)
}

func mustHead(t *testing.T, store objstore.Store) Head {
	t.Helper()
	h, _, err := ReadHead(t.Context(), store, id)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// Another process prunes at any call of RestoreTo: HEAD always names a complete checkpoint.
func TestRestoreBesideAPrune(t *testing.T) {
	for call := 1; ; call++ {
		store := &objstore.Mem{}
		for step := uint64(10); step <= 30; step += 10 {
			mustSave(t, store, term(1), newCheckpoint(0, step))
		}
		m, err := Find(t.Context(), store, id, Name(0, 10))
		if err != nil {
			t.Fatal(err)
		}

		s := &stopping{Store: store, left: call, meanwhile: func() {
			if err := Prune(t.Context(), store, id, KeepPolicy{Last: 1}, func([]string) error { return nil }); err != nil {
				t.Error(err)
			}
		}}
		err = RestoreTo(t.Context(), s, m)

		if _, cerr := Check(t.Context(), store, id); cerr != nil {
			t.Errorf("pruned before call %d (%v): %v", call, err, cerr)
		}
		wantStep := uint64(10)
		if err != nil {
			wantStep = 30
		}
		if h := mustHead(t, store); h.Step != wantStep {
			t.Errorf("pruned before call %d (%v): HEAD is at %v", call, err, h)
		}

		if s.left > 0 {
			return
		}
	}
}
