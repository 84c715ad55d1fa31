// Package durable writes files that survive a power failure.
//
// A file that is renamed before its bytes are on the disk can be empty after a power failure, and a rename
// that is not synced can be lost. This package therefore syncs the files, renames them, and then syncs the
// directory. A test in test/rules checks that other packages write their persistent state through this one.
package durable

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/google/renameio/v2"
)

// WriteFile replaces a file atomically. After a power failure, it contains either the old or the new data.
func WriteFile(path string, data []byte, mode os.FileMode) error {
	f, err := Create(path, mode)
	if err != nil {
		return err
	}
	defer f.Cleanup()

	if _, err := f.Write(data); err != nil {
		return err
	}
	return f.Replace()
}

// File is a temporary file that Replace renames to its destination. Always call Cleanup, even after Replace.
type File struct {
	*renameio.PendingFile
	path string
}

// Create opens a new file, which Replace will put in place of the one at path.
func Create(path string, mode os.FileMode) (*File, error) {
	options := []renameio.Option{renameio.WithStaticPermissions(mode)}

	// If the process is killed, a half-written key must not stay in the system's temporary directory, where nobody removes it.
	if isPrivate := mode&0o077 == 0; isPrivate {
		options = append(options, renameio.WithTempDir(filepath.Dir(path)))
	}

	f, err := renameio.NewPendingFile(path, options...)
	if err != nil {
		return nil, err
	}
	return &File{PendingFile: f, path: path}, nil
}

// CreateShared opens a new file like Create, in a directory that several users share. As with os.Create, the
// umask and the directory decide the file's permissions and group.
func CreateShared(path string) (*File, error) {
	f, err := renameio.NewPendingFile(path, renameio.WithPermissions(0o666), renameio.WithTempDir(filepath.Dir(path)))
	if err != nil {
		return nil, err
	}
	return &File{PendingFile: f, path: path}, nil
}

// Replace syncs and closes the file, and atomically renames it to its destination.
func (f *File) Replace() error {
	if err := f.CloseAtomicallyReplace(); err != nil {
		return err
	}
	return Sync(filepath.Dir(f.path))
}

// Rename syncs a file or a directory tree, renames it, and syncs the destination's parent directory.
func Rename(from, to string) error {
	if err := SyncAll(from); err != nil {
		return err
	}
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return Sync(filepath.Dir(to))
}

// MkdirAll creates a directory and its missing parents, and syncs the parent of each new directory.
func MkdirAll(path string, mode os.FileMode) error {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return nil
	}

	parent := filepath.Dir(path)
	if parent != path {
		if err := MkdirAll(parent, mode); err != nil {
			return err
		}
	}

	if err := os.Mkdir(path, mode); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return Sync(parent)
}

// SyncAll makes a file or a directory tree durable.
func SyncAll(path string) error {
	return filepath.WalkDir(path, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if !d.IsDir() && !d.Type().IsRegular() {
			return nil
		}
		return Sync(path)
	})
}

// Sync calls fsync on a file or a directory. It is not an error if the file system does not support that.
func Sync(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}

	err = f.Sync()
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.ENOTSUP) {
		err = nil
	}
	return errors.Join(err, f.Close())
}

// WriteJSON replaces a file durably with a value as indented JSON.
func WriteJSON(path string, value any, mode os.FileMode) error {
	text, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return err
	}
	return WriteFile(path, append(text, '\n'), mode)
}

// Link atomically makes to a hard link to the file from, which must already be synced. It fails if the two are on different
// file systems.
func Link(from, to string) error {
	temporary := filepath.Join(filepath.Dir(to), "."+filepath.Base(to)+rand.Text())
	if err := os.Link(from, temporary); err != nil {
		return err
	}

	// Renaming leaves both names if they already belong to the same file.
	defer os.Remove(temporary)

	if err := os.Rename(temporary, to); err != nil {
		return err
	}
	return Sync(filepath.Dir(to))
}
