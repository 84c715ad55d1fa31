package checkpoint

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"

	"carillon/internal/testtool"
	"carillon/job"
	"carillon/objstore"
	"carillon/objstore/storetest"
)

const id = job.ID("j1")

// testCheckpoint is a checkpoint to save: its manifest and its state.
type testCheckpoint struct {
	Manifest
	state []byte
}

// newCheckpoint makes a checkpoint of one small chunk.
func newCheckpoint(generation, step uint64) testCheckpoint {
	return largeCheckpoint(0, generation, step)
}

// largeCheckpoint makes a checkpoint that starts with chunks of zeros.
func largeCheckpoint(chunks int, generation, step uint64) testCheckpoint {
	state := fmt.Appendf(make([]byte, int64(chunks)*ChunkSize), "state %d %d;", generation, step)
	m := Manifest{
		Job:        id,
		Identity:   objstore.SHA256([]byte("identity")),
		Generation: generation,
		Step:       step,
		Digest:     objstore.SHA256(state),
		Size:       int64(len(state)),
		Spec:       job.Spec{Seed: 1}.Encode(),
	}
	for i, r := range Ranges(m.Size) {
		m.Chunks = append(m.Chunks, Chunk{i, objstore.SHA256(state[r.From:r.To]), r.To - r.From})
	}

	hasher := newStreamHasher(m.Size)
	_, _ = hasher.Write(state) // never fails
	m.Hashes = hasher.hashes()

	return testCheckpoint{m, state}
}

// save does the work of two nodes and a leader.
func save(ctx context.Context, store objstore.Store, leader Head, p testCheckpoint) (Head, error) {
	ranges := Ranges(p.Size)
	for rank := range 2 {
		for _, i := range ChunksOfRank(len(ranges), rank, 2) {
			if _, err := PutChunk(ctx, store, id, p.Generation, p.Step, p.state[ranges[i].From:ranges[i].To]); err != nil {
				return Head{}, err
			}
		}
	}
	return Commit(ctx, store, leader, p.Manifest)
}

func mustSave(t *testing.T, store objstore.Store, leader Head, p testCheckpoint) {
	t.Helper()
	if _, err := save(t.Context(), store, leader, p); err != nil {
		t.Fatal(err)
	}
	wantLatest(t, store, p.Step)
}

// loadState returns the newest checkpoint's manifest and encoded state.
func loadState(ctx context.Context, store objstore.Store, id job.ID) (m Manifest, state []byte, err error) {
	m, err = Load(ctx, store, id, func(m Manifest) error {
		state = make([]byte, m.Size)
		return eachChunk(ctx, m, func(ctx context.Context, i int, r Range) error {
			return readChunk(ctx, store, m, i, state[r.From:r.To])
		})
	})
	return m, state, err
}

func wantLatest(t *testing.T, store objstore.Store, step uint64) {
	t.Helper()
	m, state, err := loadState(t.Context(), store, id)
	if err != nil || m.Step != step || objstore.SHA256(state) != m.Digest {
		t.Fatalf("the newest checkpoint is of step %d (%v), want %d with the state that was saved", m.Step, err, step)
	}
}

func term(n uint64) Head { return Head{Incarnation: 1, Term: n} }

func TestNothingSavedIsNotDamage(t *testing.T) {
	store := &objstore.Mem{}
	if _, err := Latest(t.Context(), store, id); !errors.Is(err, objstore.ErrNotExist) {
		t.Errorf("an empty store: %v, want ErrNotExist", err)
	}

	if _, err := Claim(t.Context(), store, id, Head{Term: 1}); err != nil {
		t.Fatal(err)
	}
	if _, err := Latest(t.Context(), store, id); !errors.Is(err, objstore.ErrNotExist) {
		t.Errorf("a claimed store: %v, want ErrNotExist", err)
	}

	p := largeCheckpoint(2, 0, 10)
	mustSave(t, store, term(1), p)
	h, _, err := ReadHead(t.Context(), store, id)
	if err != nil {
		t.Fatal(err)
	}

	if err := store.Remove(t.Context(), chunkKey(id, 0, 10, p.Chunks[1].SHA256)); err != nil {
		t.Fatal(err)
	}
	var missing *MissingError
	if _, _, err := loadState(t.Context(), store, id); !errors.As(err, &missing) || !slices.Equal(missing.Chunks, []int{0, 1}) ||
		errors.Is(err, objstore.ErrNotExist) {
		t.Errorf("without its first two chunks, which are equal: %v, want a MissingError that is not ErrNotExist", err)
	}

	if err := store.Remove(t.Context(), h.Manifest); err != nil {
		t.Fatal(err)
	}
	if _, err := Latest(t.Context(), store, id); err == nil || errors.Is(err, objstore.ErrNotExist) ||
		!strings.Contains(err.Error(), h.Manifest) {
		t.Errorf("without the manifest: %v, want an error that names it and is not ErrNotExist", err)
	}
}

// The power fails at each half of each write of a save. What is stored is valid, and the
// same save succeeds afterwards.
func TestPowerLostAnywhereInASave(t *testing.T) {
	onEveryStore(t, func(t *testing.T, empty func() objstore.Store) {
		before := newCheckpoint(0, 100)
		after := largeCheckpoint(1, 0, 200)

		for writes := 0; ; writes++ {
			store := empty()
			mustSave(t, store, term(1), before)
			_, err := save(t.Context(), storetest.LosePowerAfter(writes, store), term(1), after)

			report, cerr := Check(t.Context(), store, id)
			if cerr != nil {
				t.Fatalf("power lost after %d half writes: %v", writes, cerr)
			}
			if s := report.Head.Step; (s != 100 && s != 200) || (err == nil && s != 200) {
				t.Fatalf("power lost after %d half writes (%v): HEAD is at step %d", writes, err, s)
			}
			wantLatest(t, store, report.Head.Step)

			mustSave(t, store, term(2), after)
			if err == nil {
				return // the save needs no more writes: every crash point was tested
			}
			if !errors.Is(err, storetest.ErrPower) {
				t.Fatalf("power lost after %d half writes: %v", writes, err)
			}
		}
	})
}

func TestPowerLostAnywhereInAPrune(t *testing.T) {
	testtool.Long(t)
	onEveryStore(t, func(t *testing.T, empty func() objstore.Store) {
		for writes := 0; ; writes++ {
			store := empty()
			for step := uint64(10); step <= 40; step += 10 {
				mustSave(t, store, term(1), newCheckpoint(0, step))
			}
			if _, err := PutChunk(t.Context(), store, id, 0, 15, []byte("never finished")); err != nil {
				t.Fatal(err)
			}

			var named []string
			log := func(names []string) error {
				named = names
				return nil
			}
			err := Prune(t.Context(), storetest.LosePowerAfter(writes, store), id, KeepPolicy{Last: 2}, log)
			if want := []string{Name(0, 10), Name(0, 15), Name(0, 20)}; !slices.Equal(named, want) {
				t.Fatalf("named %q, want %q", named, want)
			}
			if _, cerr := Check(t.Context(), store, id); cerr != nil {
				t.Fatalf("power lost after %d half writes: %v", writes, cerr)
			}

			if err := Prune(t.Context(), store, id, KeepPolicy{Last: 2}, log); err != nil {
				t.Fatal(err)
			}
			report, cerr := Check(t.Context(), store, id)
			if cerr != nil || len(report.Checkpoints) != 2 || len(report.Orphans) > 0 {
				t.Fatalf("after a second prune: %+v (%v), want the checkpoints of steps 30 and 40", report, cerr)
			}
			wantLatest(t, store, 40)
			if err == nil {
				return
			}
		}
	})
}

func TestPruneRemovesNothingIfLoggingFails(t *testing.T) {
	store := &objstore.Mem{}
	mustSave(t, store, term(1), newCheckpoint(0, 10))
	mustSave(t, store, term(1), newCheckpoint(0, 20))

	no := errors.New("no leader")
	if err := Prune(t.Context(), store, id, KeepPolicy{Last: 1}, func([]string) error { return no }); !errors.Is(err, no) {
		t.Errorf("prune: %v, want %v", err, no)
	}
	if report, err := Check(t.Context(), store, id); err != nil || len(report.Checkpoints) != 2 {
		t.Errorf("%+v (%v), want both checkpoints", report, err)
	}
}

func TestWhatPruneKeeps(t *testing.T) {
	complete := func(generation, step uint64) *storedCheckpoint {
		return &storedCheckpoint{generation, step, []string{manifestKey(id, generation, step, objstore.SHA256(nil))}, nil}
	}
	stored := []*storedCheckpoint{
		complete(0, 10), complete(0, 20), {generation: 0, step: 25}, complete(0, 30), complete(0, 40), complete(0, 50),
		{generation: 0, step: 60},
	}
	at := func(generation, step uint64, c *storedCheckpoint) Head {
		return Head{Generation: generation, Step: step, Manifest: c.manifests[0]}
	}

	for _, tt := range []struct {
		name string
		keep KeepPolicy
		head Head
		want []string
	}{
		{"all", KeepPolicy{}, at(0, 50, stored[5]), []string{"0-25"}},
		{"the last", KeepPolicy{Last: 1}, at(0, 50, stored[5]), []string{"0-10", "0-20", "0-25", "0-30", "0-40"}},
		{"three", KeepPolicy{Last: 3}, at(0, 50, stored[5]), []string{"0-10", "0-20", "0-25"}},
		{"every 20th", KeepPolicy{Last: 1, Every: 20}, at(0, 50, stored[5]), []string{"0-10", "0-25", "0-30"}},
		{"pinned", KeepPolicy{Last: 1, pinned: []string{Name(0, 10)}}, at(0, 50, stored[5]), []string{"0-20", "0-25", "0-30", "0-40"}},
		{"nothing above HEAD", KeepPolicy{Last: 1}, at(0, 30, stored[3]), []string{"0-10", "0-20", "0-25"}},
		{
			"not the one that HEAD was restored to", KeepPolicy{Last: 1}, at(1, 20, stored[1]),
			[]string{"0-10", "0-25", "0-30", "0-40", "0-60"},
		},
	} {
		var got []string
		for _, c := range tt.keep.removable(stored, tt.head) {
			got = append(got, fmt.Sprintf("%d-%d", c.generation, c.step))
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: prune removes %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestWhichLeaderMayMoveHead(t *testing.T) {
	for _, tt := range []struct {
		name          string
		now, leader   Head
		generation    uint64
		nowStep, step uint64
		want          error
	}{
		{"next step", term(3), term(3), 0, 10, 20, nil},
		{"next term", term(3), term(4), 0, 10, 20, nil},
		{"older term", term(3), term(2), 0, 10, 20, ErrDeposed},
		{"older incarnation", Head{Incarnation: 2, Term: 1}, Head{Incarnation: 1, Term: 9}, 0, 10, 20, ErrDeposed},
		{"newer incarnation, lower term", Head{Incarnation: 1, Term: 9}, Head{Incarnation: 2, Term: 1}, 0, 10, 20, nil},
		{"lower step", term(3), term(4), 0, 20, 10, ErrOutdated},
	} {
		store := &objstore.Mem{}
		mustSave(t, store, tt.now, newCheckpoint(0, tt.nowStep))

		h, err := save(t.Context(), store, tt.leader, newCheckpoint(tt.generation, tt.step))
		if !errors.Is(err, tt.want) {
			t.Errorf("%s: %v, want %v", tt.name, err, tt.want)
		}
		if tt.want == nil && (h.Step != tt.step || h.Term != tt.leader.Term) {
			t.Errorf("%s: HEAD is at %v", tt.name, h)
		}
		if tt.want != nil {
			wantLatest(t, store, tt.nowStep)
		}
	}
}

func TestNothingOlderFollowsARestore(t *testing.T) {
	onEveryStore(t, func(t *testing.T, empty func() objstore.Store) {
		store := empty()
		mustSave(t, store, term(1), newCheckpoint(0, 10))
		old, err := Latest(t.Context(), store, id)
		if err != nil {
			t.Fatal(err)
		}

		mustSave(t, store, term(1), newCheckpoint(0, 20))
		if err := RestoreTo(t.Context(), store, old); err != nil {
			t.Fatal(err)
		}
		wantLatest(t, store, 10)

		next := Head{Incarnation: 2, Term: 1}
		if _, err := save(t.Context(), store, next, newCheckpoint(0, 30)); !errors.Is(err, ErrOutdated) {
			t.Errorf("a checkpoint of the generation before: %v, want ErrOutdated", err)
		}
		mustSave(t, store, next, newCheckpoint(1, 20))
	})
}

func TestTheSameCheckpointCanBeSavedTwice(t *testing.T) {
	onEveryStore(t, func(t *testing.T, empty func() objstore.Store) {
		store := empty()
		p := newCheckpoint(0, 10)
		mustSave(t, store, term(1), p)
		mustSave(t, store, term(2), p)

		other := p
		other.Incarnation = 7 // a new ledger: another manifest of the same state
		mustSave(t, store, Head{Incarnation: 7, Term: 1}, other)

		other.Digest = objstore.SHA256([]byte("other bits"))
		if _, err := save(t.Context(), store, Head{Incarnation: 7, Term: 1}, other); err == nil ||
			!strings.Contains(err.Error(), "two digests") {
			t.Errorf("another state of the same step: %v, want an error", err)
		}
	})
}

func TestNoManifestBeforeItsChunks(t *testing.T) {
	store := &objstore.Mem{}
	p := largeCheckpoint(2, 0, 10)
	if _, err := PutChunk(t.Context(), store, id, 0, 10, p.state[2*ChunkSize:]); err != nil {
		t.Fatal(err)
	}

	var missing *MissingError
	if _, err := Commit(t.Context(), store, term(1), p.Manifest); !errors.As(err, &missing) || !slices.Equal(missing.Chunks, []int{0, 1}) {
		t.Errorf("commit: %v, want a MissingError with chunks 0 and 1", err)
	}
	if report, err := Check(t.Context(), store, id); err != nil || len(report.Checkpoints) > 0 || len(report.Orphans) != 1 {
		t.Errorf("%+v (%v), want one orphan and no manifest", report, err)
	}
}

func TestConcurrentClaims(t *testing.T) {
	onEveryStore(t, func(t *testing.T, empty func() objstore.Store) {
		store := empty()
		mustSave(t, store, term(9), newCheckpoint(0, 10))

		const clusters = 8
		heads := make([]Head, clusters)
		var wg sync.WaitGroup
		for i := range clusters {
			wg.Go(func() {
				var err error
				if heads[i], err = Claim(t.Context(), store, id, Head{Term: 1}); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()

		slices.SortFunc(heads, func(a, b Head) int { return int(a.Incarnation) - int(b.Incarnation) })
		for i, h := range heads {
			if h.Incarnation != uint64(i)+2 || h.Step != 10 {
				t.Errorf("claim %d: %v, want incarnation %d at step 10", i, h, i+2)
			}
		}

		if _, err := save(t.Context(), store, term(10), newCheckpoint(0, 20)); !errors.Is(err, ErrDeposed) {
			t.Errorf("the ledger before the claims: %v, want ErrDeposed", err)
		}
	})
}

// Leaders of many terms commit at the same time, and HEAD never goes back.
func TestConcurrentLeaders(t *testing.T) {
	onEveryStore(t, func(t *testing.T, empty func() objstore.Store) {
		store := &monotone{Store: empty()}
		var wg sync.WaitGroup
		for n := range uint64(8) {
			wg.Go(func() {
				if _, err := save(t.Context(), store, term(1+n), newCheckpoint(0, 10*(1+n))); err != nil && !errors.Is(err, ErrDeposed) {
					t.Error(err)
				}
			})
		}
		wg.Wait()

		wantLatest(t, store, 80)
		if store.back != "" {
			t.Error(store.back)
		}
		if _, err := Check(t.Context(), store, id); err != nil {
			t.Error(err)
		}
	})
}

// monotone records if HEAD ever goes back.
type monotone struct {
	objstore.Store
	mu   sync.Mutex // guards the fields below; held during a swap, to know the order of swaps
	last Head
	back string
}

func (m *monotone) CompareAndSwap(ctx context.Context, key, old string, value []byte) (string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	tag, err := m.Store.CompareAndSwap(ctx, key, old, value)
	if err != nil {
		return "", err
	}

	h, err := parseHead(value)
	if err != nil || h.Term < m.last.Term || h.Step < m.last.Step {
		m.back = fmt.Sprintf("HEAD went from %v to %v (%v)", m.last, h, err)
	}
	m.last = h
	return tag, nil
}

// damaged returns one object with a changed byte.
type damaged struct {
	objstore.Store
	key string
}

func (d damaged) Get(ctx context.Context, key string, off, n int64) (r io.ReadCloser, info objstore.Info, err error) {
	b, _, err := objstore.ReadAll(ctx, d.Store, key)
	if err != nil {
		return nil, info, err
	}
	if key == d.key {
		b = slices.Clone(b)
		b[len(b)/2] ^= 1
	}

	copied := &objstore.Mem{}
	if err := copied.PutIfAbsent(ctx, key, bytes.NewReader(b), int64(len(b))); err != nil {
		return nil, info, err
	}
	return copied.Get(ctx, key, off, n)
}

func TestErrorsNameTheDamagedObject(t *testing.T) {
	store := &objstore.Mem{}
	p := largeCheckpoint(2, 0, 10)
	mustSave(t, store, term(1), p)
	h, _, err := ReadHead(t.Context(), store, id)
	if err != nil {
		t.Fatal(err)
	}

	for _, key := range []string{h.Manifest, chunkKey(id, 0, 10, p.Chunks[2].SHA256)} {
		broken := damaged{store, key}
		_, _, lerr := loadState(t.Context(), broken, id)
		_, cerr := Check(t.Context(), broken, id)
		for what, err := range map[string]error{"load": lerr, "check": cerr} {
			if err == nil || !strings.Contains(err.Error(), key) || !strings.Contains(err.Error(), "damaged") {
				t.Errorf("%s with %s damaged: %v, want an error that names it", what, key, err)
			}
		}
	}
}

func TestInvalidManifests(t *testing.T) {
	good := largeCheckpoint(2, 0, 10).Manifest
	good.Version = Version
	good.StateVersion = stateVersion

	for _, tt := range []struct {
		name   string
		change func(*Manifest)
		want   string
	}{
		{"version", func(m *Manifest) { m.Version = 1 }, "versions 1"},
		{"no job", func(m *Manifest) { m.Job = "" }, "the job is missing"},
		{"digest", func(m *Manifest) { m.Digest = "abc" }, `digest "abc"`},
		{"size", func(m *Manifest) { m.Size = 1 << 62 }, "a state of 4611686018427387904 bytes cannot have 3 chunks"},
		{"negative size", func(m *Manifest) { m.Size = -1 }, "-1 bytes"},
		{"chunks swapped", func(m *Manifest) {
			m.Chunks = slices.Clone(m.Chunks)
			m.Chunks[0], m.Chunks[2] = m.Chunks[2], m.Chunks[0]
		}, "chunk 0"},
		{"path in a hash", func(m *Manifest) {
			m.Chunks = slices.Clone(m.Chunks)
			m.Chunks[0].SHA256 = "../../x"
		}, "chunk 0"},
		{"tensors", func(m *Manifest) { m.Params = []Param{{"w", []int{3}}} }, "3 elements"},
		{"huge tensor", func(m *Manifest) { m.Params = []Param{{"w", []int{1 << 40, 1 << 40}}} }, "does not fit"},
	} {
		m := good
		tt.change(&m)
		if err := m.validate(); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %v, want %q", tt.name, err, tt.want)
		}
	}

	if err := good.validate(); err != nil {
		t.Error(err)
	}
}

func TestInvalidHeads(t *testing.T) {
	for _, text := range []string{
		"", "x", "{}", `{"version":4}`, `{"version":3,"manifest":"j1/0-1/x"}`, `{"version":3,"manifest":"../manifest-00.json"}`,
	} {
		store := &objstore.Mem{}
		if _, err := store.CompareAndSwap(t.Context(), HeadKey(id), "", []byte(text)); err != nil {
			t.Fatal(err)
		}
		if _, _, err := ReadHead(t.Context(), store, id); err == nil || !strings.Contains(err.Error(), "j1/HEAD") {
			t.Errorf("HEAD %q: %v, want an error that names it", text, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	m := newCheckpoint(0, 10).Manifest
	m.Version = Version
	m.StateVersion = stateVersion
	b, key, err := m.encode()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Add([]byte(`{"version":3,"incarnation":1,"term":2,"generation":0,"step":10,"manifest":"` + key + `","nonce":"x"}`))

	f.Fuzz(func(t *testing.T, b []byte) {
		if h, err := parseHead(b); err == nil && h.Version != Version {
			t.Errorf("%+v was accepted", h)
		}
		if m, err := parseManifest(manifestKey(id, 0, 10, objstore.SHA256(b)), b); err == nil {
			if _, _, err := m.encode(); err != nil {
				t.Errorf("the parsed manifest cannot be encoded: %v", err)
			}
		}
	})
}
