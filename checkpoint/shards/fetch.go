package shards

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/gofrs/flock"

	"carillon/checkpoint"
	"carillon/checkpoint/inputs"
	"carillon/internal/diskspace"
	"carillon/internal/durable"
	"carillon/objstore"
	"carillon/shard"
)

// lockRetryInterval is how often a process checks whether another has fetched the shard.
const lockRetryInterval = 100 * time.Millisecond

// PartialSuffix ends the name of the file that an interrupted Fetch leaves for the next.
const PartialSuffix = ".part"

// Fetch opens the shard with a hash in hex at path. If the file is missing or damaged, it first downloads it. If several processes
// fetch to the same path, one downloads and the others wait.
func Fetch(ctx context.Context, store objstore.Store, hash, path string, progress Progress) (*shard.Set, error) {
	if s, err := shard.OpenAs(path, hash); err == nil {
		return s, nil
	}

	partial := path + PartialSuffix
	lock := flock.New(path + ".lock")
	if _, err := lock.TryLockContext(ctx, lockRetryInterval); err != nil {
		return nil, fmt.Errorf("wait for another process to fetch the tokenized dataset: %w", err)
	}
	defer lock.Close()

	if s, err := shard.OpenAs(path, hash); err == nil {
		return s, nil
	}

	key := checkpoint.ShardKey(hash)
	s, err := download(ctx, store, hash, partial, progress)
	if errors.Is(err, ErrDamaged) {
		err = inputs.ReportDamage(ctx, store, key, err)
	}
	if err != nil {
		return nil, fmt.Errorf("fetch %s from the store: %w", key, err)
	}

	if err := durable.Rename(partial, path); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// download completes the file at path, which an interrupted download may have left, and opens it.
func download(ctx context.Context, store objstore.Store, hash, path string, progress Progress) (*shard.Set, error) {
	m, err := readManifest(ctx, store, hash)
	if errors.Is(err, objstore.ErrNotExist) {
		return downloadWhole(ctx, store, hash, path, progress)
	}
	if err != nil {
		return nil, err
	}

	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if err := diskspace.Check(filepath.Dir(path), max(0, m.Size-info.Size())); err != nil {
		return nil, err
	}

	progress(0, m.Size)
	err = m.eachChunk(ctx, progress, func(ctx context.Context, i int) error {
		offset, size := m.chunk(i)
		if offset+size <= info.Size() && hasChunk(f, offset, size, m.Chunks[i]) {
			return nil
		}

		data, err := getChunk(ctx, store, hash, m.Chunks[i], size)
		if err != nil {
			return err
		}

		_, err = f.WriteAt(data, offset)
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := f.Truncate(m.Size); err != nil {
		return nil, err
	}

	s, err := openDownloaded(path, hash)
	if err != nil {
		return nil, err
	}

	// Another machine may have planned the job's steps by the manifest's counts.
	if s.EpochLen() != m.EpochExamples || s.ValidationLen() != m.ValidationExamples {
		return nil, errors.Join(fmt.Errorf("%w: its manifest has wrong numbers of examples", ErrDamaged), s.Close())
	}
	return s, nil
}

// openDownloaded opens a shard that has come from the store. It removes a damaged one.
func openDownloaded(path, hash string) (*shard.Set, error) {
	s, err := shard.OpenAs(path, hash)
	if _, isLocal := errors.AsType[syscall.Errno](err); isLocal {
		return nil, err
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%w: %w", ErrDamaged, err), os.Remove(path))
	}
	return s, nil
}

// hasChunk reports whether a range of a file has the SHA-256 sum, in hex.
func hasChunk(f *os.File, offset, size int64, sum string) bool {
	data := make([]byte, size)
	_, err := f.ReadAt(data, offset)
	return err == nil && objstore.SHA256(data) == sum
}
