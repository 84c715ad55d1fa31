package shards

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"carillon/internal/diskspace"
	"carillon/objstore"
	"carillon/shard"
)

// This file reads the shards that earlier programs have stored as one object, without a manifest. A manifest takes precedence, so
// Put converts such a shard by storing it again.

func wholeKey(hash string) string { return "shards/" + hash + ".shard" }

// statWhole describes a shard that is stored as one object. The manifest has no chunks. statWhole has to download the shard, and so
// also verifies it.
func statWhole(ctx context.Context, store objstore.Store, hash string) (Manifest, error) {
	dir, err := os.MkdirTemp("", "carillon-shard-")
	if err != nil {
		return Manifest{}, err
	}
	defer os.RemoveAll(dir)

	s, err := downloadWhole(ctx, store, hash, filepath.Join(dir, "shard"), func(int64, int64) {})
	if err != nil {
		return Manifest{}, err
	}
	return Manifest{EpochExamples: s.EpochLen(), ValidationExamples: s.ValidationLen()}, s.Close()
}

// downloadWhole copies a shard that is stored as one object to path, and opens it.
func downloadWhole(ctx context.Context, store objstore.Store, hash, path string, progress Progress) (*shard.Set, error) {
	body, info, err := store.Get(ctx, wholeKey(hash), 0, -1)
	if errors.Is(err, objstore.ErrNotExist) {
		return nil, objstore.ErrNotExist // The caller names the key of today's format.
	}
	if err != nil {
		return nil, err
	}
	defer body.Close()

	if err := diskspace.Check(filepath.Dir(path), info.Size); err != nil {
		return nil, err
	}
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}

	progress(0, info.Size)
	_, err = io.Copy(f, body)
	if err := errors.Join(err, f.Close()); err != nil {
		return nil, fmt.Errorf("%s: %w", wholeKey(hash), err)
	}

	progress(info.Size, info.Size)
	return openDownloaded(path, hash)
}
