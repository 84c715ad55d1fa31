package dir

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"carillon/internal/durable"
)

// write creates a file under .tmp, lets fill write it, and syncs it to disk. On an error it
// removes the file.
func (s *Store) write(ctx context.Context, fill func(io.Writer) error) (path string, err error) {
	f, err := os.OpenFile(filepath.Join(s.tmp(), "put-"+rand.Text()), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666)
	if err != nil {
		return "", err
	}
	if err := errors.Join(fillAndSync(ctx, f, fill), f.Close()); err != nil {
		return "", errors.Join(err, os.Remove(f.Name()))
	}
	return f.Name(), nil
}

func fillAndSync(ctx context.Context, f *os.File, fill func(io.Writer) error) error {
	if err := fill(f); err != nil {
		return err
	}
	if err := shareWithGroup(f.Name(), 0o060); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	return ctx.Err()
}

// maxPublishAttempts limits how often publish creates a folder that a Remove deletes again.
const maxPublishAttempts = 16

// publish calls link with the object's path, to give a file its name, and syncs the folder.
// It creates the folder first, and again if a concurrent Remove deleted it.
func (s *Store) publish(key string, link func(path string) error) error {
	path := s.path(key)
	var err error
	for range maxPublishAttempts {
		if err = mkdirAll(filepath.Dir(path)); err == nil {
			err = link(path)
		}
		if !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	if err != nil {
		return err
	}
	return durable.Sync(filepath.Dir(path))
}
