package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// ReplaceDir creates or replaces the directory at path. It calls fill to write the contents into an empty directory in a
// Scratch, and then renames that to path. If fill returns an error, the old directory stays.
func ReplaceDir(path string, fill func(dir string) error) error {
	path = filepath.Clean(path)
	scratch, err := NewScratch(path)
	if err != nil {
		return err
	}

	err = fillAndRename(scratch.Path("contents"), path, fill)

	// The scratch directory now holds either the unfinished directory or the replaced one, if any.
	return errors.Join(err, scratch.Remove(), Sync(filepath.Dir(path)))
}

// fillAndRename creates and fills the directory tmp, and renames it to path. If path exists, the two are swapped.
func fillAndRename(tmp, path string, fill func(dir string) error) error {
	if err := os.Mkdir(tmp, 0o755); err != nil {
		return err
	}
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

// exchangeByRenames swaps two directories with three renames, through a temporary name. If the second rename
// fails, it undoes the first.
func exchangeByRenames(a, b string) error {
	aside := a + ".old"
	if err := os.Rename(b, aside); err != nil {
		return err
	}
	if err := os.Rename(a, b); err != nil {
		return errors.Join(err, os.Rename(aside, b))
	}
	return os.Rename(aside, a)
}
