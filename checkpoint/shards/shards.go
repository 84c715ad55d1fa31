// Package shards copies a tokenized dataset (a shard) to the object store, and from there to the nodes.
//
// A shard may be larger than any single object, so it is stored in compressed chunks, which a manifest lists
// (checkpoint/FORMAT.md). All hashes are those of the uncompressed bytes, so the compressor can never change a job's identity.
//
// # Failure
//
// An interrupted transfer continues with the chunks that are missing, even in another process. The manifest is stored last,
// and a fetched file appears only when it is complete and verified. If Fetch finds the store's copy damaged, it marks the shard
// there, and the next Put checks all its chunks and replaces the damaged ones.
package shards

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sync/errgroup"

	"carillon/checkpoint"
	"carillon/checkpoint/inputs"
	"carillon/job"
	"carillon/objstore"
)

// chunkSize is the uncompressed size of all chunks but the last, in bytes. Only tests change it.
var chunkSize int64 = 16 << 20

// maxChunkSize limits the memory that a manifest can make a reader allocate.
const maxChunkSize = 64 << 20

// version is the version of the manifest's format.
const version = 1

// ErrDamaged is in the chain of an error if the store's copy of a shard is incomplete, or has wrong bytes.
var ErrDamaged = errors.New("it is damaged")

// Progress is called with the uncompressed bytes that are done and their total, by one goroutine at a time.
type Progress func(done, total int64)

// Manifest describes a stored shard.
type Manifest struct {
	Version   int      `json:"version"`
	Size      int64    `json:"size"`       // in bytes
	ChunkSize int64    `json:"chunk_size"` // in bytes
	Chunks    []string `json:"chunks"`     // the SHA-256 of each, in hex

	// With these counts, a machine that resumes a job on others need not download its shard.
	EpochExamples      int `json:"epoch_examples"`
	ValidationExamples int `json:"validation_examples"`
}

// chunk returns the range of chunk i in the shard.
func (m Manifest) chunk(i int) (offset, size int64) {
	offset = int64(i) * m.ChunkSize
	return offset, min(m.ChunkSize, m.Size-offset)
}

// parseManifest decodes and checks a manifest.
func parseManifest(text []byte) (m Manifest, _ error) {
	if err := json.Unmarshal(text, &m); err != nil {
		return m, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if m.Version > version {
		return m, fmt.Errorf("unknown format version %d; this program supports %d", m.Version, version)
	}
	if m.Version < version {
		return m, fmt.Errorf("%w: its version is %d", ErrDamaged, m.Version)
	}

	hasSizes := m.Size > 0 && m.ChunkSize > 0 && m.ChunkSize <= maxChunkSize
	if !hasSizes || int64(len(m.Chunks)) != (m.Size-1)/m.ChunkSize+1 {
		return m, fmt.Errorf("%w: %d chunks of %d bytes cannot hold %d bytes", ErrDamaged, len(m.Chunks), m.ChunkSize, m.Size)
	}
	if i := slices.IndexFunc(m.Chunks, func(sum string) bool { return !job.IsSHA256(sum) }); i >= 0 {
		return m, fmt.Errorf("%w: chunk %d is named %.70q; expected a SHA-256", ErrDamaged, i, m.Chunks[i])
	}
	if m.EpochExamples < 1 || m.ValidationExamples < 0 {
		return m, fmt.Errorf("%w: an epoch has %d examples, and the validation set %d", ErrDamaged, m.EpochExamples, m.ValidationExamples)
	}
	return m, nil
}

func readManifest(ctx context.Context, store objstore.Store, hash string) (Manifest, error) {
	text, _, err := objstore.ReadAll(ctx, store, checkpoint.ShardKey(hash))
	if err != nil {
		return Manifest{}, err
	}
	return parseManifest(text)
}

// Stat returns the manifest of the shard with a hash in hex. Its error wraps objstore.ErrNotExist if the store has no such shard, and
// ErrDamaged if a chunk is missing, or Fetch has marked the shard. It downloads no chunk, but all of a shard that
// an earlier program has stored as one object.
func Stat(ctx context.Context, store objstore.Store, hash string) (Manifest, error) {
	m, err := statChunks(ctx, store, hash)
	if !errors.Is(err, objstore.ErrNotExist) {
		return m, err
	}

	if m, err = statWhole(ctx, store, hash); err != nil {
		return m, fmt.Errorf("%s: %w", checkpoint.ShardKey(hash), err)
	}
	return m, nil
}

func statChunks(ctx context.Context, store objstore.Store, hash string) (Manifest, error) {
	m, err := readManifest(ctx, store, hash)
	if err != nil {
		return m, err
	}

	isMarked, err := inputs.IsReported(ctx, store, checkpoint.ShardKey(hash))
	if err != nil {
		return m, err
	}
	if isMarked {
		return m, fmt.Errorf("a node has found that %w", ErrDamaged)
	}

	stored, err := storedChunks(ctx, store, hash)
	if err != nil {
		return m, err
	}
	if i := slices.IndexFunc(m.Chunks, func(sum string) bool { return !stored[checkpoint.ShardChunkKey(hash, sum)] }); i >= 0 {
		return m, fmt.Errorf("%w: chunk %d is missing", ErrDamaged, i)
	}
	return m, nil
}

// storedChunks returns the keys of a shard's chunks that are in the store.
func storedChunks(ctx context.Context, store objstore.Store, hash string) (map[string]bool, error) {
	stored := map[string]bool{}
	err := store.List(ctx, checkpoint.ShardChunkKey(hash, ""), func(key string) error {
		stored[key] = true
		return nil
	})
	return stored, err
}

// eachChunk calls transfer for all chunks, several at a time. The first error cancels the other calls.
func (m Manifest) eachChunk(ctx context.Context, progress Progress, transfer func(ctx context.Context, i int) error) error {
	transfers, ctx := errgroup.WithContext(ctx)
	transfers.SetLimit(checkpoint.Concurrency(m.Size))

	var mu sync.Mutex // guards done, and the calls of progress
	var done int64

	for i := range m.Chunks {
		transfers.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := transfer(ctx, i); err != nil {
				return err
			}

			mu.Lock()
			defer mu.Unlock()

			_, size := m.chunk(i)
			done += size
			progress(done, m.Size)
			return nil
		})
	}
	return transfers.Wait()
}

// getChunk downloads a chunk of size bytes, and verifies it.
func getChunk(ctx context.Context, store objstore.Store, hash, sum string, size int64) ([]byte, error) {
	key := checkpoint.ShardChunkKey(hash, sum)

	body, info, err := store.Get(ctx, key, 0, -1)
	if errors.Is(err, objstore.ErrNotExist) {
		return nil, fmt.Errorf("%w: %s is missing", ErrDamaged, key)
	}
	if err != nil {
		return nil, err
	}
	defer body.Close()

	// Even bytes that cannot be compressed grow only by the headers of their blocks.
	if info.Size > size+size/8+1024 {
		return nil, fmt.Errorf("%w: %s has %d bytes, for a chunk of %d", ErrDamaged, key, info.Size, size)
	}

	compressed := make([]byte, info.Size)
	if _, err := io.ReadFull(body, compressed); err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}

	data, err := decodeChunk(compressed, sum, size)
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrDamaged, key, err)
	}
	return data, nil
}

// decodeChunk decompresses a chunk, and checks its size in bytes and its SHA-256 in hex. It allocates no more than size bytes for
// the result.
func decodeChunk(compressed []byte, sum string, size int64) ([]byte, error) {
	decoder, err := zstd.NewReader(nil,
		zstd.WithDecoderConcurrency(1), zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderMaxMemory(maxChunkSize))
	if err != nil {
		return nil, err
	}
	defer decoder.Close()

	data, err := decoder.DecodeAll(compressed, make([]byte, 0, size))
	if err != nil {
		return nil, err
	}
	if got := objstore.SHA256(data); int64(len(data)) != size || got != sum {
		return nil, fmt.Errorf("it holds %d bytes with the SHA-256 %s; expected %d", len(data), got, size)
	}
	return data, nil
}

func encodeChunk(data []byte) ([]byte, error) {
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithLowerEncoderMem(true), zstd.WithEncoderCRC(false))
	if err != nil {
		return nil, err
	}
	return encoder.EncodeAll(data, nil), encoder.Close()
}
