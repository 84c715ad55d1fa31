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

// The umask decides the permissions of new files and directories. In a shared directory (group-writable, with the
// setgid bit), the group also gets read and write access to them, as in a shared Git repository. Otherwise one user
// with the usual umask of 022 would create directories to which no other account can write.

// isSharedDir reports whether a directory has the setgid bit, and its group may write to it.
func isSharedDir(path string) bool {
	const bits = fs.ModeSetgid | 0o020

	info, err := os.Stat(path)
	return err == nil && info.Mode()&bits == bits
}

// shareWithGroup adds permissions to a new file or directory, if its parent is a shared directory.
func shareWithGroup(f *os.File, bits fs.FileMode) error {
	if !isSharedDir(filepath.Dir(f.Name())) {
		return nil
	}

	info, err := f.Stat()
	if err != nil {
		return err
	}

	// Skip the chmod if the bits are already set. In a systemd service with RestrictSUIDSGID, any chmod that includes
	// the setgid bit fails, even if it changes nothing.
	if info.Mode()&bits == bits {
		return nil
	}
	return f.Chmod(info.Mode() | bits)
}

// createRoot creates the store's own directory and its parents.
func createRoot(path string) error {
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := createRoot(filepath.Dir(path)); err != nil {
		return err
	}

	parent, err := os.OpenRoot(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer parent.Close()
	return mkdirAll(parent, filepath.Base(path))
}

// mkdirAll creates a directory and its parents durably.
func mkdirAll(root *os.Root, name string) error {
	if _, err := root.Stat(name); !errors.Is(err, fs.ErrNotExist) || name == "." {
		return err
	}
	if err := mkdirAll(root, filepath.Dir(name)); err != nil {
		return err
	}

	var err error
	parent := filepath.Join(root.Name(), filepath.Dir(name))
	if isSharedDir(parent) {
		err = mkdirShared(root, name)
	} else {
		err = root.Mkdir(name, 0o777)
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return durable.Sync(parent)
}

// mkdirShared creates a directory under a hidden name, sets its permissions, and only then renames it. Other
// accounts thus never see the directory before they can write to it.
func mkdirShared(root *os.Root, name string) error {
	hidden := filepath.Join(filepath.Dir(name), ".new-"+rand.Text())
	if err := root.Mkdir(hidden, 0o777); err != nil {
		return err
	}
	defer root.Remove(hidden)

	f, err := root.Open(hidden)
	if err != nil {
		return err
	}
	defer f.Close()

	if err := shareWithGroup(f, fs.ModeSetgid|0o070); err != nil {
		return err
	}
	return root.Rename(hidden, name)
}

// createLockFile creates the lock file with the permissions of an object, unless it exists.
func createLockFile(ctx context.Context, root *os.Root) error {
	if _, err := root.Stat(lockFile); !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	tmp, err := write(ctx, root, func(io.Writer) error { return nil })
	if err != nil {
		return err
	}
	defer root.Remove(tmp)

	if err := root.Link(tmp, lockFile); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}
