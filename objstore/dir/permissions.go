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

// The umask decides the permissions of new files and folders. In a group's folder, the group also gets full access, as in a shared
// Git repository. Otherwise one user with the usual umask of 022 would create folders in which no other account can write.

// isGroupFolder reports whether a folder has the setgid bit, and its group may write to it.
func isGroupFolder(path string) bool {
	const bits = fs.ModeSetgid | 0o020

	info, err := os.Stat(path)
	return err == nil && info.Mode()&bits == bits
}

// shareWithGroup adds permissions to a new file or folder, if it is in a group's folder.
func shareWithGroup(path string, bits fs.FileMode) error {
	if !isGroupFolder(filepath.Dir(path)) {
		return nil
	}

	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if info.Mode()&bits == bits { // systemd's RestrictSUIDSGID would refuse even a chmod that changes nothing
		return nil
	}
	return os.Chmod(path, info.Mode()|bits)
}

// mkdirAll creates a folder and its parents durably. A folder gets its name only when it has its permissions.
func mkdirAll(path string) error {
	parent := filepath.Dir(path)
	if info, err := os.Stat(path); err == nil && info.IsDir() || parent == path {
		return nil
	}
	if err := mkdirAll(parent); err != nil {
		return err
	}
	if !isGroupFolder(parent) {
		if err := os.Mkdir(path, 0o777); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		return durable.Sync(parent)
	}

	hidden := filepath.Join(parent, ".new-"+rand.Text())
	if err := os.Mkdir(hidden, 0o777); err != nil {
		return err
	}
	defer os.Remove(hidden)

	if err := shareWithGroup(hidden, fs.ModeSetgid|0o070); err != nil {
		return err
	}
	if err := os.Rename(hidden, path); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return durable.Sync(parent)
}

// createLockFile creates the lock file with the permissions of an object, unless it exists.
func (s *Store) createLockFile(ctx context.Context) error {
	if _, err := os.Stat(s.lockFile()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	tmp, err := s.write(ctx, func(io.Writer) error { return nil })
	if err != nil {
		return err
	}
	defer os.Remove(tmp)

	if err := os.Link(tmp, s.lockFile()); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}
