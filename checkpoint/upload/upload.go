// Package upload copies the model that a job starts from to the object store, and from
// there to the nodes of a cluster, which do not see the user's directory. The caller lists the
// model's files, which model.Files returns.
//
// Files are split into pieces of 64 MiB. Each is an object named by its hash, so a piece
// that is there already, from this job or another, is not sent again. The manifest, which
// lists files and pieces, is an object too; its hash names the entire model. Get fetches
// pieces concurrently, each directly to its place in its file.
//
// # Failure
//
// Every piece is verified when it is fetched. The directory, named by the model's hash,
// appears complete or not at all, also after a power failure. If two processes of a machine
// get the same model at once, one fetches it and the other waits. A model that does not fit on
// the disk is not fetched. If Get finds a damaged object in the store, it marks the object there,
// and the next Put replaces it. Package inputs implements these marks.
//
// If the model is already cached, Get checks only the sizes of its files, because reading a large
// model takes minutes. That is enough: the files were synced before the directory got its final name,
// and loading the model computes its hash anyway. If that hash is wrong, call Recheck, which reads
// the files, and removes the copy if it is damaged.
package upload

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/gofrs/flock"

	"carillon/checkpoint"
	"carillon/checkpoint/inputs"
	"carillon/internal/diskcache"
	"carillon/internal/diskspace"
	"carillon/internal/hub"
	"carillon/objstore"
)

// pieceSize is the size of all pieces of a file but the last, in bytes.
const pieceSize = 64 << 20

// lockRetryInterval is how often a process checks whether another has fetched the model.
const lockRetryInterval = 100 * time.Millisecond

// manifest lists the files of a model.
type manifest struct {
	Version int    `json:"version"` // always 1
	Files   []file `json:"files"`
}

type file struct {
	Name   string  `json:"name"`
	Pieces []piece `json:"pieces"`
}

type piece struct {
	SHA256 string `json:"sha256"`
	Size   int64  `json:"size"`
}

// Progress is called with the number of bytes done and the total, by one goroutine at a time.
type Progress func(done, total int64)

// eachPiece calls fn with each piece of a file. The next call reuses the bytes.
func eachPiece(path string, fn func([]byte) error) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()

	buf := make([]byte, pieceSize)
	for {
		n, err := io.ReadFull(f, buf)
		if err == io.EOF {
			return nil
		}
		if err != nil && err != io.ErrUnexpectedEOF {
			return err
		}
		if err := fn(buf[:n]); err != nil {
			return err
		}
	}
}

// Get returns the local directory of the model with the given hash, inside the cache directory. It first downloads
// the model if a file is missing or has the wrong size.
func Get(ctx context.Context, store objstore.Store, hash, cache string, progress Progress) (dir string, err error) {
	return withCopy(ctx, store, hash, cache, func(m manifest, dir string) error {
		if m.hasSizes(dir) {
			diskcache.Touch(dir)
			return nil
		}
		return m.fetch(ctx, store, dir, progress)
	})
}

// Recheck verifies the hashes of a cached model. If the copy is damaged, Recheck removes it, so that the next Get
// downloads it again, and returns an error.
func Recheck(ctx context.Context, store objstore.Store, hash, cache string) error {
	_, err := withCopy(ctx, store, hash, cache, func(m manifest, dir string) error {
		err := m.verify(dir)
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			return nil
		}

		err = fmt.Errorf("the copy in %s is damaged (%w), and is removed: the next start fetches it again", dir, err)
		return errors.Join(err, os.RemoveAll(dir))
	})
	return err
}

// withCopy calls the function do with a model's manifest and the directory of its cached copy. It holds a file lock
// meanwhile, so that no other process changes the directory.
func withCopy(
	ctx context.Context, store objstore.Store, hash, cache string, do func(m manifest, dir string) error,
) (dir string, err error) {
	if raw, err := hex.DecodeString(hash); err != nil || len(raw) != sha256.Size {
		return "", fmt.Errorf("base model %q: expected a SHA-256 in hexadecimal", hash)
	}

	dir = filepath.Join(cache, hash)
	if err := os.MkdirAll(cache, 0o755); err != nil {
		return "", err
	}
	lock := flock.New(dir + ".lock")
	if _, err := lock.TryLockContext(ctx, lockRetryInterval); err != nil {
		return "", fmt.Errorf("wait for another process to fetch the base model: %w", err)
	}
	defer lock.Unlock()

	m, err := readManifest(ctx, store, hash)
	if err == nil {
		err = do(m, dir)
	}
	if err != nil {
		return "", fmt.Errorf("base model %.16s from the store: %w", hash, err)
	}
	return dir, nil
}

// hasSizes reports whether all files exist in dir and have the expected sizes.
func (m manifest) hasSizes(dir string) bool {
	return !slices.ContainsFunc(m.Files, func(f file) bool {
		info, err := os.Stat(filepath.Join(dir, f.Name))
		return err != nil || info.Size() != f.size()
	})
}

// verify reads all files and compares the hashes of their pieces.
func (m manifest) verify(dir string) error {
	for _, f := range m.Files {
		remaining := f.Pieces
		err := eachPiece(filepath.Join(dir, f.Name), func(data []byte) error {
			if len(remaining) == 0 || objstore.SHA256(data) != remaining[0].SHA256 {
				return fmt.Errorf("%s has different contents", f.Name)
			}
			remaining = remaining[1:]
			return nil
		})
		if err != nil {
			return err
		}

		if len(remaining) > 0 {
			return fmt.Errorf("%s is truncated", f.Name)
		}
	}
	return nil
}

func (m manifest) size() (n int64) {
	for _, f := range m.Files {
		n = diskspace.Sum(n, f.size())
	}
	return n
}

func (f file) size() (n int64) {
	for _, p := range f.Pieces {
		n = diskspace.Sum(n, p.Size)
	}
	return n
}

func readManifest(ctx context.Context, store objstore.Store, hash string) (m manifest, err error) {
	text, _, err := objstore.ReadAll(ctx, store, checkpoint.ModelKey(hash))
	if errors.Is(err, objstore.ErrNotExist) {
		return m, fmt.Errorf("%w; check that all machines share one store", err)
	}
	if err != nil {
		return m, err
	}
	if got := objstore.SHA256(text); got != hash {
		return m, reportDamage(ctx, store, checkpoint.ModelKey(hash), "its SHA-256 is "+got)
	}

	if err := json.Unmarshal(text, &m); err != nil {
		return m, fmt.Errorf("%s: %w", checkpoint.ModelKey(hash), err)
	}

	for _, f := range m.Files {
		plainName := f.Name == filepath.Base(f.Name) || hub.IsModuleFile(f.Name)
		isDirectory := f.Name == "." || f.Name == ".."
		if !plainName || isDirectory || m.Version != 1 {
			return m, fmt.Errorf("%s: file %q in a manifest of version %d: expected plain names and version 1",
				checkpoint.ModelKey(hash), f.Name, m.Version)
		}
	}
	return m, nil
}

// reportDamage marks an object in the store as damaged, so that the next Put replaces it. It returns an error that
// describes the damage.
func reportDamage(ctx context.Context, store objstore.Store, key, how string) error {
	return inputs.ReportDamage(ctx, store, key, fmt.Errorf("%s is damaged: %s", key, how))
}
