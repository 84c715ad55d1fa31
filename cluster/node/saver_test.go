package node

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/wire"
	"carillon/internal/testtool"
	"carillon/objstore"
	"carillon/train"
)

// fullStore counts the calls of PutIfAbsent, and returns err from each.
type fullStore struct {
	objstore.Store
	err  error
	puts atomic.Int32
}

func (f *fullStore) PutIfAbsent(context.Context, string, io.Reader, int64) error {
	f.puts.Add(1)
	return f.err
}

func stateAt(step uint64, w float32) *train.State {
	return &train.State{Step: step, Updates: step, W: []float32{w}, M: []float32{0}, V: []float32{0}}
}

// The leader believes the first report that has no evaluation due, and that may come before Save returns.
func TestCopyHasItsEvaluationFromTheStart(t *testing.T) {
	s := newSaver("j", &objstore.Mem{}, 0, 1, 2, slog.New(slog.DiscardHandler), func() {})
	s.prefaulted.Wait()

	evaluated := stateAt(3, 1)
	due := stateAt(4, 1)
	evaluated.Eval = &checkpoint.Eval{Step: 3}
	due.EvalDue = true

	s.ensureCopy(evaluated, true)
	s.ensureCopy(due, true)
	if got := s.chunks(); len(got) != 2 || got[0].Eval == nil || !got[1].EvalDue {
		t.Errorf("the heartbeat has %+v; want the evaluation of step 3, and that of step 4 due", got)
	}
}

func TestFullStoreIsReported(t *testing.T) {
	for err, isFull := range map[error]bool{objstore.ErrFull: true, errors.New("the network is down"): false} {
		store := &fullStore{Store: &objstore.Mem{}, err: err}
		s := newSaver("j", store, 0, 1, 2, slog.New(slog.DiscardHandler), func() {})
		if err := s.Save(stateAt(3, 1), 0, 1, true); err != nil {
			t.Fatal(err)
		}
		s.wait()
		s.storeChunks(3, []int{0}) // The leader asks for the chunk in each reply.
		s.wait()

		if got := s.heartbeat().StoreFull; got != isFull || store.puts.Load() != 1 {
			t.Errorf("%v: StoreFull is %v; %d attempts within a second, want 1", err, got, store.puts.Load())
		}
	}
}

// The leader asks for chunks while newer states are saved. Each stored chunk is of the
// right step, even if the copy's memory is just about to be used again.
func TestStoredChunksAreOfTheirStep(t *testing.T) {
	store := &objstore.Mem{}
	s := newSaver("j", store, 0, 1, 2, slog.New(slog.DiscardHandler), func() {})

	var asking sync.WaitGroup
	for step := uint64(1); step <= 50; step++ {
		if err := s.Save(stateAt(step, float32(step)), 1, 2, true); err != nil { // The only chunk belongs to rank 0.
			t.Fatal(err)
		}
		asking.Go(func() { s.storeChunks(step, []int{0}) })
	}
	asking.Wait()
	s.wait()

	stored := 0
	for _, p := range s.chunks() {
		if p.Index == wire.FullState {
			continue
		}
		stored++

		state := stateAt(p.Step, float32(p.Step))
		want := objstore.SHA256(checkpoint.EncodeState(nil, state.W, state.M, state.V, state.Updates))
		if p.SHA256 != want {
			t.Errorf("the chunk of step %d has the hash %s, want %s", p.Step, p.SHA256, want)
		}
	}
	if stored != 2 {
		t.Errorf("%d chunks are reported, want those of the last two steps", stored)
	}
}

// The leader asks for a chunk that this node has reported, because the store has lost it.
func TestLostChunkIsStoredAgain(t *testing.T) {
	store := &objstore.Mem{}
	s := newSaver("j", store, 0, 1, 2, slog.New(slog.DiscardHandler), func() {})
	if err := s.Save(stateAt(3, 1), 0, 1, true); err != nil {
		t.Fatal(err)
	}
	s.wait()

	var key string
	lose := func() {
		err := store.List(t.Context(), "j/", func(k string) error {
			key = k
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		if err := store.Remove(t.Context(), key); err != nil {
			t.Fatal(err)
		}
	}
	isStored := func() bool {
		s.storeChunks(3, []int{0})
		s.wait()
		_, _, err := objstore.ReadAll(t.Context(), store, key)
		return err == nil
	}

	lose()
	if isStored() {
		t.Error("a chunk is stored again that the leader cannot know yet")
	}

	s.chunks() // The next heartbeat reports the chunk.
	if !isStored() || len(s.chunks()) != 2 {
		t.Errorf("the lost chunk is not stored again, or not reported: %v", s.chunks())
	}
}

// The chunks of a large state do not fit into one heartbeat. They come with several, and each is
// still short.
func TestHeartbeatsOfALargeStateAreShort(t *testing.T) {
	const chunks = 50_000 // 400 GB
	c := &stateCopy{
		header:  wire.StoredChunk{Chunk: checkpoint.Chunk{Index: wire.FullState}, Step: 3, Digest: strings.Repeat("a", 64)},
		started: map[int]bool{},
	}
	for i := range chunks {
		c.chunks = append(c.chunks, checkpoint.Chunk{Index: i, SHA256: strings.Repeat("b", 64), Size: checkpoint.ChunkSize})
	}

	s := &saver{copies: []*stateCopy{c}}
	seen := map[int]bool{}
	for range chunks/maxListed + 1 {
		all := s.chunks()
		if text, err := json.Marshal(all); err != nil || len(text) > 1<<19 || all[0].Index != wire.FullState {
			t.Fatalf("%d bytes begin with chunk %d, %v", len(text), all[0].Index, err)
		}
		for _, chunk := range all[1:] {
			seen[chunk.Index] = true
		}
		s.acknowledge(1)
	}
	if len(seen) != chunks || len(s.chunks()) != 1 {
		t.Errorf("%d of %d chunks were reported, and the next heartbeat has %d entries", len(seen), chunks, len(s.chunks()))
	}

	s.acknowledge(2)
	if len(s.chunks()) != 1+maxListed {
		t.Error("a new leader does not get the chunks again")
	}
}

// slowStore blocks until more is closed.
type slowStore struct {
	objstore.Store
	more chan struct{}
}

func (s slowStore) PutIfAbsent(ctx context.Context, key string, r io.Reader, size int64) error {
	select {
	case <-s.more:
	case <-ctx.Done():
	}
	return s.Store.PutIfAbsent(ctx, key, r, size)
}

// If the store is slower than the job saves, training goes on, and checkpoints are skipped.
func TestASlowStoreDoesNotHoldTraining(t *testing.T) {
	testtool.Bubble(t, slowStoreDoesNotHoldTraining)
}

func slowStoreDoesNotHoldTraining(t *testing.T) {
	slow := slowStore{&objstore.Mem{}, make(chan struct{})}
	s := newSaver("j", slow, 0, 1, 2, slog.New(slog.DiscardHandler), func() {})
	save := func(step uint64, needed bool) {
		t.Helper()
		if err := s.Save(stateAt(step, float32(step)), 0, 1, needed); err != nil {
			t.Fatal(err)
		}
	}

	for step := uint64(1); step <= 9; step++ {
		save(step, false)
	}
	if got := s.heartbeat().SkippedCheckpoint; got != 9 {
		t.Errorf("the last skipped checkpoint is of step %d, want 9", got)
	}

	save(10, true) // A needed checkpoint replaces the oldest one.
	close(slow.more)
	s.wait()

	stored := map[uint64]bool{}
	for _, p := range s.chunks() {
		if p.Index != wire.FullState {
			stored[p.Step] = true
		}
	}
	if !stored[2] || !stored[10] || len(stored) != 2 {
		t.Errorf("steps %v are stored, want 2 and 10", stored)
	}
}

// An upload that is needless would keep a node from stopping, and its copy from the next checkpoint.
func TestACommitEndsTheUploadsOfEarlierSteps(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		s := newSaver("j", distantStore{&objstore.Mem{}}, 0, 1, 2, slog.New(slog.DiscardHandler), func() {})
		if err := s.Save(stateAt(10, 1), 0, 1, false); err != nil {
			t.Fatal(err)
		}

		began := time.Now()
		s.setCommitted(20)
		s.wait()
		if took, storeError := time.Since(began), s.heartbeat().StoreError; took > 0 || storeError != "" {
			t.Errorf("the upload has ended after %v with the error %q, want at once and with none", took, storeError)
		}
	})
}

// distantStore takes ten minutes to store an object.
type distantStore struct{ objstore.Store }

func (s distantStore) PutIfAbsent(ctx context.Context, key string, r io.Reader, size int64) error {
	select {
	case <-time.After(10 * time.Minute):
		return s.Store.PutIfAbsent(ctx, key, r, size)
	case <-ctx.Done():
		return ctx.Err()
	}
}

func TestStoringMayTakeLong(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		s := newSaver("j", distantStore{&objstore.Mem{}}, 0, 1, 2, slog.New(slog.DiscardHandler), func() {})
		if err := s.Save(stateAt(3, 1), 0, 1, true); err != nil {
			t.Fatal(err)
		}
		s.wait()
		if len(s.chunks()) != 2 {
			t.Errorf("reported are %v, want the chunk too", s.chunks())
		}
	})
}

// A large state is not copied. It may change when this node's share of it is stored, and from then on
// the leader must not expect other chunks from this node.
func TestStateThatIsNotCopied(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		// The store is slow, so that the first heartbeat lacks the chunk. Otherwise the leader's request would mean that it is lost.
		s := newSaver("j", distantStore{&objstore.Mem{}}, 0, 1, 0, slog.New(slog.DiscardHandler), func() {})
		state := stateAt(3, 1)
		if err := s.Save(state, 0, 1, true); err != nil {
			t.Fatal(err)
		}
		if header := s.chunks()[0]; header.Index != wire.FullState {
			t.Errorf("the node has the whole state, and reports %+v", header)
		}

		s.Release(func() {})
		state.W[0] = 2 // This stands for the next update.
		s.storeChunks(3, []int{0})
		s.wait()

		reported := s.chunks()
		want := objstore.SHA256(checkpoint.EncodeState(nil, []float32{1}, []float32{0}, []float32{0}, 3))
		if len(reported) != 1 || reported[0].SHA256 != want {
			t.Errorf("after the update the node reports %+v, want the chunk of step 3", reported)
		}
	})
}

// The leader asks for a chunk of a state that is not copied, and may be changing.
func TestReleasedStateIsNotStored(t *testing.T) {
	s := newSaver("j", &objstore.Mem{}, 0, 1, 0, slog.New(slog.DiscardHandler), func() {})
	if err := s.Save(stateAt(3, 1), 1, 2, true); err != nil { // The only chunk belongs to rank 0.
		t.Fatal(err)
	}

	s.Release(func() {})
	s.storeChunks(3, []int{0})
	s.wait()
	if got := s.chunks(); len(got) > 0 {
		t.Errorf("the node reports %+v", got)
	}
}

// heartbeat returns what the saver reports.
func (s *saver) heartbeat() (hb wire.NodeHeartbeat) {
	s.report(&hb)
	return hb
}

func (s *saver) chunks() []wire.StoredChunk { return s.heartbeat().Chunks }

// downStore answers each PUT as a bucket does with 503.
type downStore struct{ objstore.Store }

func (downStore) PutIfAbsent(context.Context, string, io.Reader, int64) error {
	return objstore.ErrTemporary
}

// While the store is down, training waits seconds at most, however many chunks the state has. The
// heartbeats say why nothing is saved.
func TestTrainingGoesOnWhileTheStoreIsDown(t *testing.T) {
	v := make([]float32, 6*checkpoint.ChunkSize/12)
	for copies := range 3 {
		for _, needed := range []bool{false, true} {
			testtool.Bubble(t, func(t *testing.T) {
				s := newSaver("j", objstore.Retry(downStore{}, time.Minute), 0, len(v), copies, slog.New(slog.DiscardHandler), func() {})
				defer s.wait()

				for step := range uint64(3) {
					began := time.Now()
					_ = s.Save(&train.State{Step: step + 1, W: v, M: v, V: v}, 0, 1, needed)
					s.Release(func() {})
					if time.Since(began) > 10*time.Second {
						t.Errorf("%d copies, needed %v: training has waited for %v", copies, needed, time.Since(began))
					}
				}

				synctest.Wait()
				if !strings.Contains(s.heartbeat().StoreError, "temporarily unavailable") {
					t.Errorf("%d copies, needed %v: the heartbeat has the error %q", copies, needed, s.heartbeat().StoreError)
				}
			})
		}
	}
}

// A node that is stopped saves the state that it may have saved before. No chunk is stored twice.
func TestSavingAStateAgainOnlyAddsItsEvaluation(t *testing.T) {
	store := &fullStore{}
	s := newSaver("j", store, 0, 1, 1, slog.New(slog.DiscardHandler), func() {})
	state := stateAt(3, 1)

	for _, due := range []bool{true, false} {
		state.EvalDue = due
		_ = s.Save(state, 0, 1, true)
		s.wait()
		if len(s.chunks()) != 2 || s.chunks()[0].EvalDue != due || store.puts.Load() != 1 {
			t.Errorf("after %d puts it reports %+v", store.puts.Load(), s.chunks())
		}
	}
}
