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
func write(ctx context.Context, root *os.Root, fill func(io.Writer) error) (name string, err error) {
	name = filepath.Join(tmpDir, tmpPrefix+rand.Text())
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666)
	if err != nil {
		return "", err
	}

	if err := errors.Join(fillAndSync(ctx, f, fill), f.Close()); err != nil {
		return "", errors.Join(err, root.Remove(name))
	}
	return name, nil
}

func fillAndSync(ctx context.Context, f *os.File, fill func(io.Writer) error) error {
	if err := fill(f); err != nil {
		return err
	}
	if err := shareWithGroup(f, 0o060); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	return ctx.Err()
}

// maxPublishAttempts limits how often publish retries when a concurrent Remove deletes the object's empty directory.
const maxPublishAttempts = 16

// publish calls link to give a temporary file the object's name, and syncs the directory.
// It creates the directory first, and again if a concurrent Remove deleted it.
func publish(root *os.Root, tmp, key string, link func(from, to string) error) error {
	attempt := func() error {
		if err := mkdirAll(root, filepath.Dir(key)); err != nil {
			return err
		}
		return link(tmp, key)
	}

	var err error
	for range maxPublishAttempts {
		err = attempt()
		if !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	if err != nil {
		return err
	}

	return durable.Sync(filepath.Join(root.Name(), filepath.Dir(key)))
}
