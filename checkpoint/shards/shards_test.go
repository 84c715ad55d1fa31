package shards

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"carillon/checkpoint"
	"carillon/checkpoint/inputs"
	"carillon/job/tasks"
	"carillon/objstore"
	"carillon/objstore/open"
	"carillon/objstore/s3/s3test"
	"carillon/shard"
)

func TestMain(m *testing.M) {
	chunkSize = 1 << 10
	m.Run()
}

func quiet(int64, int64) {}

// testShard is a shard of about twenty chunks.
type testShard struct {
	path, hash string
	data       []byte
}

func newShard(t testing.TB) testShard {
	var examples []shard.Example
	for i := range int32(500) {
		examples = append(examples, shard.Example{Tokens: []int32{i, 1, 2, 3, i / 2, 5}, Validation: i >= 490})
	}

	path := filepath.Join(t.TempDir(), "data.shard")
	hash, err := shard.Build(path, shard.Info{Task: tasks.CausalLM, Vocab: 500, Blank: -1}, examples)
	if err != nil {
		t.Fatal(err)
	}

	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return testShard{path: path, hash: hash.String(), data: data}
}

func (s testShard) put(t testing.TB, store objstore.Store) Manifest {
	t.Helper()
	if err := Put(t.Context(), store, s.path, quiet); err != nil {
		t.Fatal(err)
	}

	m, err := Stat(t.Context(), store, s.hash)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// fetch fetches the shard to path, and compares it with the original.
func (s testShard) fetch(t testing.TB, store objstore.Store, path string) error {
	set, err := Fetch(t.Context(), store, s.hash, path, quiet)
	if err != nil {
		return err
	}

	if got, _ := os.ReadFile(path); !bytes.Equal(got, s.data) {
		t.Errorf("%d bytes were fetched, and differ from the %d of the shard", len(got), len(s.data))
	}
	return set.Close()
}

// rationed is a store that counts the transfers of chunks, and fails after a number of them.
type rationed struct {
	objstore.Store
	allowed   int64
	attempted atomic.Int64
}

var errCutOff = errors.New("cut off")

func (r *rationed) take(key string) error {
	if strings.Count(key, "/") == 2 && strings.HasPrefix(key, "shards/") && r.attempted.Add(1) > r.allowed {
		return errCutOff
	}
	return nil
}

func (r *rationed) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, objstore.Info, error) {
	if err := r.take(key); err != nil {
		return nil, objstore.Info{}, err
	}
	return r.Store.Get(context.WithoutCancel(ctx), key, off, n)
}

func (r *rationed) PutIfAbsent(ctx context.Context, key string, body io.Reader, size int64) error {
	if err := r.take(key); err != nil {
		return err
	}
	return r.Store.PutIfAbsent(context.WithoutCancel(ctx), key, body, size)
}

func TestAShardPassesThroughS3(t *testing.T) {
	server := s3test.Start(t, false)
	store, err := open.Store(t.Context(), server.Address("team"))
	if err != nil {
		t.Fatal(err)
	}

	s := newShard(t)
	if m := s.put(t, store); len(m.Chunks) < 10 || m.EpochExamples != 490 || m.ValidationExamples != 10 {
		t.Errorf("the manifest is %+v", m)
	}

	// Several nodes of a machine share one download.
	path := filepath.Join(t.TempDir(), "copy")
	counted := &rationed{Store: store, allowed: int64(len(s.data))/chunkSize + 1}

	var nodes sync.WaitGroup
	for range 3 {
		nodes.Go(func() {
			if err := s.fetch(t, counted, path); err != nil {
				t.Error(err)
			}
		})
	}
	nodes.Wait()
}

func TestAnInterruptedTransferContinues(t *testing.T) {
	const first = 7

	s := newShard(t)
	store := &objstore.Mem{}
	rest := int64(len(s.data))/chunkSize + 1 - first

	if err := Put(t.Context(), &rationed{Store: store, allowed: first}, s.path, quiet); !errors.Is(err, errCutOff) {
		t.Fatalf("the first upload: %v", err)
	}
	if _, err := Stat(t.Context(), store, s.hash); !errors.Is(err, objstore.ErrNotExist) {
		t.Errorf("a partial shard: %v; want it not to exist", err)
	}
	s.put(t, &rationed{Store: store, allowed: rest})
	s.put(t, &rationed{Store: store})

	path := filepath.Join(t.TempDir(), "copy")
	if err := s.fetch(t, &rationed{Store: store, allowed: first}, path); !errors.Is(err, errCutOff) {
		t.Fatalf("the first download: %v", err)
	}
	if _, err := os.Stat(path); err == nil {
		t.Error("a partial download has the shard's name")
	}

	for _, allowed := range []int64{rest, 0} {
		if err := s.fetch(t, &rationed{Store: store, allowed: allowed}, path); err != nil {
			t.Errorf("with %d more chunks: %v", allowed, err)
		}
	}
}

func TestADamagedCopyOnDiskIsReplaced(t *testing.T) {
	s := newShard(t)
	store := &objstore.Mem{}
	s.put(t, store)

	flipped := bytes.Clone(s.data)
	flipped[len(flipped)/2] ^= 1

	for _, suffix := range []string{"", ".part"} {
		for _, content := range [][]byte{flipped, s.data[:len(s.data)-1], {}, append(bytes.Clone(s.data), 0)} {
			path := filepath.Join(t.TempDir(), "copy")
			if err := os.WriteFile(path+suffix, content, 0o644); err != nil {
				t.Fatal(err)
			}
			if err := s.fetch(t, store, path); err != nil {
				t.Errorf("with %d bytes in copy%s: %v", len(content), suffix, err)
			}
		}
	}
}

func TestDamageInTheStoreIsReportedAndRepaired(t *testing.T) {
	s := newShard(t)
	m := s.put(t, &objstore.Mem{})
	chunk := checkpoint.ShardChunkKey(s.hash, m.Chunks[3])

	changed := func(change func(*Manifest)) []byte {
		other := m
		other.Chunks = append([]string{}, m.Chunks...)
		change(&other)

		text, _ := json.Marshal(other)
		return text
	}
	otherChunk, _ := encodeChunk(make([]byte, chunkSize))

	for name, tt := range map[string]struct {
		key     string
		content []byte // nil removes the object
	}{
		"a missing chunk":  {key: chunk},
		"not zstd":         {key: chunk, content: []byte("garbage")},
		"another chunk":    {key: chunk, content: otherChunk},
		"a broken list":    {key: checkpoint.ShardKey(s.hash), content: []byte("{")},
		"exchanged chunks": {key: checkpoint.ShardKey(s.hash), content: changed(func(m *Manifest) { m.Chunks[3] = m.Chunks[4] })},
		"a wrong count":    {key: checkpoint.ShardKey(s.hash), content: changed(func(m *Manifest) { m.EpochExamples++ })},
	} {
		t.Run(name, func(t *testing.T) {
			store := &objstore.Mem{}
			s.put(t, store)

			err := store.Remove(t.Context(), tt.key)
			if tt.content != nil {
				err = errors.Join(err, objstore.PutOnce(t.Context(), store, tt.key, tt.content))
			}
			if err != nil {
				t.Fatal(err)
			}

			path := filepath.Join(t.TempDir(), "copy")
			if err := s.fetch(t, store, path); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "submit the job again") {
				t.Errorf("fetching: %v", err)
			}
			if _, err := Stat(t.Context(), store, s.hash); !errors.Is(err, ErrDamaged) {
				t.Errorf("after the report: %v", err)
			}

			s.put(t, store)
			if err := s.fetch(t, store, path); err != nil {
				t.Errorf("after the repair: %v", err)
			}
		})
	}
}

func TestChunksArePrunedWithTheirShard(t *testing.T) {
	s := newShard(t)
	store := &objstore.Mem{}

	// The hold protects the chunks of an upload that has no manifest yet.
	holder := inputs.Holder{Store: store, Job: "job"}
	if err := holder.Hold(t.Context(), inputs.DataKeys(s.hash, "")...); err != nil {
		t.Fatal(err)
	}
	_ = Put(t.Context(), &rationed{Store: store, allowed: 5}, s.path, quiet)
	if p, err := inputs.Prune(t.Context(), store, inputs.PruneOptions{}); err != nil || len(p.Removed) > 0 {
		t.Errorf("during the upload: %+v, %v", p, err)
	}

	s.put(t, store)
	if err := holder.Release(t.Context()); err != nil {
		t.Fatal(err)
	}
	if p, err := inputs.Prune(t.Context(), store, inputs.PruneOptions{}); err != nil || len(p.Removed) != 1 {
		t.Errorf("after the job: %+v, %v; want one input", p, err)
	}

	_ = store.List(t.Context(), "", func(key string) error {
		t.Errorf("%s is left", key)
		return nil
	})
}

// FuzzFetch gives Fetch any manifest, and any bytes as one chunk. It must return the right shard or an error.
func FuzzFetch(f *testing.F) {
	s := newShard(f)
	intact := &objstore.Mem{}
	m := s.put(f, intact)

	manifestKey := checkpoint.ShardKey(s.hash)
	chunkKey := checkpoint.ShardChunkKey(s.hash, m.Chunks[0])
	manifest, _, _ := objstore.ReadAll(f.Context(), intact, manifestKey)
	chunk, _, _ := objstore.ReadAll(f.Context(), intact, chunkKey)
	f.Add(manifest, chunk)
	f.Add(manifest, chunk[:len(chunk)/2])
	f.Add([]byte(`{"version": 1, "size": 9223372036854775807, "chunk_size": 1}`), chunk)

	f.Fuzz(func(t *testing.T, manifest, chunk []byte) {
		store := &objstore.Mem{}
		_ = objstore.PutOnce(t.Context(), store, manifestKey, manifest)
		_ = objstore.PutOnce(t.Context(), store, chunkKey, chunk)
		for _, sum := range m.Chunks[1:] {
			key := checkpoint.ShardChunkKey(s.hash, sum)
			data, _, _ := objstore.ReadAll(t.Context(), intact, key)
			_ = objstore.PutOnce(t.Context(), store, key, data)
		}

		err := s.fetch(t, store, filepath.Join(t.TempDir(), "copy"))
		if err != nil && !errors.Is(err, ErrDamaged) && !strings.Contains(err.Error(), "unknown format version") {
			t.Errorf("the error does not report damage: %v", err)
		}
	})
}
