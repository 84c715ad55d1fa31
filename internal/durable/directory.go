package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// ReplaceDir makes the directory path: fill gets an empty one beside it, which is then renamed. What had
// the name is replaced at once, and is still there if fill returns an error.
func ReplaceDir(path string, fill func(dir string) error) error {
	path = filepath.Clean(path)
	parent := filepath.Dir(path)
	if err := os.MkdirAll(parent, 0o755); err != nil {
		return err
	}
	tmp, err := os.MkdirTemp(parent, "."+filepath.Base(path)+"-*")
	if err != nil {
		return err
	}
	err = fillAndRename(tmp, path, fill)
	// tmp now has what could not be finished, or what was replaced.
	return errors.Join(err, os.RemoveAll(tmp), Sync(parent))
}

// fillAndRename fills the directory tmp and renames it to path. If path exists, the two are swapped.
func fillAndRename(tmp, path string, fill func(dir string) error) error {
	if err := os.Chmod(tmp, 0o755); err != nil {
		return err
	}
	if err := fill(tmp); err != nil {
		return err
	}
	if err := SyncAll(tmp); err != nil {
		return err
	}
	err := os.Rename(tmp, path)
	if errors.Is(err, fs.ErrExist) {
		return exchange(tmp, path)
	}
	return err
}

// exchangeSlowly swaps the names of two directories by a third name. If the second rename
// fails, it undoes the first.
func exchangeSlowly(a, b string) error {
	aside := a + ".old"
	if err := os.Rename(b, aside); err != nil {
		return err
	}
	if err := os.Rename(a, b); err != nil {
		return errors.Join(err, os.Rename(aside, b))
	}
	return os.Rename(aside, a)
}
