// Package exportdir writes the directory of an adapter, a model or a classifier, and decides what it may replace.
//
// An export appears atomically, together with a verify.json that records the hash of each file. A later export replaces the
// directory only if that record accounts for everything in it. Otherwise it fails, and leaves the directory as it was.
package exportdir

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"

	"golang.org/x/sync/errgroup"

	"carillon/internal/durable"
)

// Kind is a kind of export. Its value is the name of the file by which it is recognized.
type Kind string

// These are the kinds. An export replaces only one of its own kind, so that a merged model never replaces its adapter.
const (
	Adapter    Kind = "adapter_config.json"
	Model      Kind = "config.json"
	Classifier Kind = "feature.json"
)

var kindNames = map[Kind]string{Adapter: "an adapter", Model: "a full model", Classifier: "a classifier of method feature"}

// otherKindError says which kind of export a directory holds instead of the wanted one.
type otherKindError struct{ found Kind }

func (e otherKindError) Error() string { return kindNames[e.found] }

// Write creates the directory out with the files that fill writes, and records them. It replaces an empty directory or an
// earlier export, and removes what killed exports have left beside it.
func Write(out string, kind Kind, fill func(dir string) error) error {
	before, err := list(out)
	if err != nil {
		return err
	}
	if err := checkReplaceable(out, kind, before); err != nil {
		return err
	}

	removeOldCopies(out)

	return durable.ReplaceDir(out, func(dir string) error {
		if err := fill(dir); err != nil {
			return err
		}

		// The disk stores the weights while the processor hashes them. ReplaceDir then has only the record left to sync.
		var syncing errgroup.Group
		syncing.Go(func() error { return durable.SyncAll(dir) })
		files, err := HashExport(dir)
		if err := errors.Join(err, syncing.Wait()); err != nil {
			return err
		}
		if err := writeRecord(dir, files); err != nil {
			return err
		}

		// Writing may take minutes, in which the user may have added a file.
		now, err := list(out)
		if err != nil {
			return err
		}
		if maps.EqualFunc(before, now, isUnchanged) {
			return nil
		}
		return checkReplaceable(out, kind, now)
	})
}

// Remove removes the export in out, if there is one. Like Write, it refuses if that would lose a file of the user's.
func Remove(out string, kind Kind) error {
	files, err := list(out)
	if err != nil {
		return err
	}
	if err := checkReplaceable(out, kind, files); err != nil {
		return err
	}
	return os.RemoveAll(out)
}

// listing has everything in a directory and below it, except directories, by its path with slashes.
type listing map[string]fs.FileInfo

// list lists a directory. The listing is empty if the directory does not exist.
func list(dir string) (listing, error) {
	info, err := os.Stat(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if !info.IsDir() {
		return nil, fmt.Errorf("%s is a file; name a directory for the export", dir)
	}

	files := listing{}
	err = fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil {
			return fmt.Errorf("%s: %w", dir, err)
		}
		if e.IsDir() {
			return nil
		}

		files[name], err = os.Lstat(filepath.Join(dir, name))
		return err
	})
	return files, err
}

func isUnchanged(a, b fs.FileInfo) bool {
	return os.SameFile(a, b) && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
}

// checkReplaceable returns an error if replacing the directory out, which has these files, would lose something.
func checkReplaceable(out string, kind Kind, files listing) error {
	if len(files) == 0 {
		return nil
	}

	err := checkRecorded(out, kind, files)
	if other, ok := errors.AsType[otherKindError](err); ok {
		return fmt.Errorf("%s holds %w, which %s does not replace; move it away, or name another directory", out, other, kindNames[kind])
	}
	if err != nil {
		return fmt.Errorf("%s is not replaced: %w; move that file away, or name another directory", out, err)
	}
	return nil
}
