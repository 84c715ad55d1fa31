package shards

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"carillon/checkpoint"
	"carillon/checkpoint/inputs"
	"carillon/objstore"
	"carillon/shard"
)

// Put stores the shard at path, unless the store already has it. Only the chunks that are missing or damaged are uploaded.
func Put(ctx context.Context, store objstore.Store, path string, progress Progress) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()

	summary, err := shard.Summarize(f)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}

	hash := summary.Hash.String()
	_, statErr := statChunks(ctx, store, hash)
	if !errors.Is(statErr, objstore.ErrNotExist) && !errors.Is(statErr, ErrDamaged) {
		return statErr
	}

	u := upload{store: store, file: f, hash: hash, distrusts: errors.Is(statErr, ErrDamaged)}
	if err := u.run(ctx, summary, progress); err != nil {
		return fmt.Errorf("store the tokenized dataset: %w", err)
	}
	return nil
}

// upload copies a shard to the store.
type upload struct {
	store     objstore.Store
	file      *os.File
	hash      string
	stored    map[string]bool // the keys of the chunks that were in the store at the start
	distrusts bool            // these chunks may be damaged
}

func (u *upload) run(ctx context.Context, summary shard.Summary, progress Progress) (err error) {
	if u.stored, err = storedChunks(ctx, u.store, u.hash); err != nil {
		return err
	}

	m := Manifest{
		Version:            version,
		Size:               summary.Size,
		ChunkSize:          chunkSize,
		Chunks:             make([]string, (summary.Size+chunkSize-1)/chunkSize),
		EpochExamples:      summary.EpochLen,
		ValidationExamples: summary.ValidationLen,
	}

	err = m.eachChunk(ctx, progress, func(ctx context.Context, i int) error {
		offset, size := m.chunk(i)
		data := make([]byte, size)
		if _, err := u.file.ReadAt(data, offset); err != nil {
			return err
		}

		m.Chunks[i] = objstore.SHA256(data)
		return u.putChunk(ctx, m.Chunks[i], data)
	})
	if err != nil {
		return err
	}

	text, err := json.Marshal(m)
	if err != nil {
		return err
	}

	// Put replaces a manifest only if it is marked, and then removes the mark.
	key := checkpoint.ShardKey(u.hash)
	if u.distrusts {
		if err := objstore.PutOnce(ctx, u.store, inputs.ReportKey(key), nil); err != nil {
			return err
		}
	}
	return inputs.Put(ctx, u.store, key, bytes.NewReader(text), int64(len(text)))
}

func (u *upload) putChunk(ctx context.Context, sum string, data []byte) error {
	key := checkpoint.ShardChunkKey(u.hash, sum)
	if u.stored[key] {
		if !u.distrusts {
			return nil
		}

		if _, err := getChunk(ctx, u.store, u.hash, sum, int64(len(data))); !errors.Is(err, ErrDamaged) {
			return err
		}
		if err := u.store.Remove(ctx, key); err != nil {
			return err
		}
	}

	compressed, err := encodeChunk(data)
	if err != nil {
		return err
	}
	return objstore.PutOnce(ctx, u.store, key, compressed)
}
