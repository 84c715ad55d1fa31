package upload

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sync/errgroup"

	"carillon/checkpoint"
	"carillon/internal/diskspace"
	"carillon/internal/durable"
	"carillon/objstore"
)

// fetch downloads the model into dir, which appears only when it is complete.
func (m manifest) fetch(ctx context.Context, store objstore.Store, dir string, progress Progress) error {
	partial := dir + ".part"
	if err := errors.Join(os.RemoveAll(dir), os.RemoveAll(partial)); err != nil {
		return err
	}
	if err := diskspace.Check(filepath.Dir(dir), m.size()); err != nil {
		return err
	}

	if err := m.createFiles(partial); err != nil {
		return err
	}
	if err := m.fetchPieces(ctx, store, partial, progress); err != nil {
		return errors.Join(err, os.RemoveAll(partial))
	}

	return durable.Rename(partial, dir)
}

// createFiles creates dir and the model's files, which are still empty.
func (m manifest) createFiles(dir string) error {
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}

	for _, f := range m.Files {
		path := filepath.Join(dir, f.Name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return err
		}

		empty, err := os.Create(path)
		if err != nil {
			return err
		}
		if err := empty.Close(); err != nil {
			return err
		}
	}
	return nil
}

// fetchPieces downloads all pieces concurrently into the files in dir. The first error cancels the other requests.
func (m manifest) fetchPieces(ctx context.Context, store objstore.Store, dir string, progress Progress) error {
	total := m.size()

	requests, ctx := errgroup.WithContext(ctx)
	requests.SetLimit(checkpoint.Concurrency(total))

	var mu sync.Mutex // guards done, and the calls of progress
	var done int64

	for _, f := range m.Files {
		var end int64
		for _, p := range f.Pieces {
			offset := end
			end += p.Size

			requests.Go(func() error {
				if err := p.fetch(ctx, store, filepath.Join(dir, f.Name), offset); err != nil {
					return fmt.Errorf("%s: %w", f.Name, err)
				}

				mu.Lock()
				defer mu.Unlock()
				done += p.Size
				progress(done, total)
				return nil
			})
		}
	}

	return requests.Wait()
}

// fetch copies the piece into a file, at an offset in bytes, and verifies it. It does not hold the piece in memory.
func (p piece) fetch(ctx context.Context, store objstore.Store, path string, offset int64) error {
	out, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer out.Close()

	damage, err := p.download(ctx, store, io.NewOffsetWriter(out, offset))
	if err != nil {
		return err
	}

	// Marking the piece as damaged takes another request to the store. A store limits the number of open requests,
	// so making it inside download, while the piece's body is still open, could block forever.
	if damage != "" {
		return reportDamage(ctx, store, checkpoint.ModelPieceKey(p.SHA256), damage)
	}
	return out.Close()
}

// download copies the piece from the store to w. If the stored object has the wrong size or hash, download returns
// a description of the mismatch as damage, and no error.
func (p piece) download(ctx context.Context, store objstore.Store, w io.Writer) (damage string, err error) {
	key := checkpoint.ModelPieceKey(p.SHA256)
	body, info, err := store.Get(ctx, key, 0, -1)
	if err != nil {
		return "", err
	}
	defer body.Close()

	if info.Size != p.Size {
		return fmt.Sprintf("%d bytes, expected %d", info.Size, p.Size), nil
	}

	hash := sha256.New()
	if _, err := io.CopyN(io.MultiWriter(w, hash), body, p.Size); err != nil {
		return "", fmt.Errorf("%s: %w", key, err)
	}
	if got := hex.EncodeToString(hash.Sum(nil)); got != p.SHA256 {
		return "its SHA-256 is " + got, nil
	}
	return "", nil
}
