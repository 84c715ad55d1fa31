package hub

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/gofrs/flock"
	"golang.org/x/sys/unix"

	"carillon/internal/bounded"
	"carillon/internal/diskcache"
	"carillon/internal/durable"
	"carillon/internal/filesystem"
)

// A derived model is a changed copy in Carillon's cache, which can be made again from its source. Each kind has its own directory.
const (
	convertedDir = "converted" // PyTorch's weights as safetensors
	extendedDir  = "extended"  // with new tokens

	sourceSuffix = ".source" // The file with this suffix, beside a derived model, has the path of its source.
	sumsSuffix   = ".sums"   // The file with this suffix has its fileSums.
)

// A Deriver fills an empty directory with a derived model. The same source must always give the same files. The function is kept until
// the process ends, for Restore, so it should hold little memory.
type Deriver func(ctx context.Context, dir string) error

// Extend returns the directory of a model that is derived from the files in dir. It calls write unless the cache has an intact copy.
// change identifies what write does.
func Extend(ctx context.Context, dir string, files []string, change string, write Deriver) (string, error) {
	extended, _, err := derive(ctx, extendedDir, change, dir, files, write)
	return extended, err
}

func derive(ctx context.Context, kind, change, dir string, files []string, write Deriver) (_ string, isNew bool, _ error) {
	source, err := filepath.Abs(dir)
	if err != nil {
		return "", false, err
	}
	derived, err := derivedPath(kind, change, source, files)
	if err != nil {
		return "", false, err
	}

	d := derivation{dir: derived, source: source, write: write}
	sums, isNew, err := d.ensure(ctx)
	if err != nil {
		return "", false, err
	}

	remember(derived, source, func(ctx context.Context) error {
		again, _, err := d.ensure(ctx)
		if err == nil && !maps.Equal(again, sums) {
			return fmt.Errorf("the files in %s have changed since the command began", source)
		}
		return err
	})
	return derived, isNew, nil
}

// derivation makes the derived model in dir.
type derivation struct {
	dir    string
	source string
	write  Deriver
}

// ensure writes the model unless it is intact. It starts again if the cache is removed meanwhile.
func (d derivation) ensure(ctx context.Context) (sums fileSums, isNew bool, err error) {
	const attempts = 3

	for range attempts {
		sums, isNew, err = d.ensureOnce(ctx)
		if !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	return sums, isNew, err
}

func (d derivation) ensureOnce(ctx context.Context) (sums fileSums, isNew bool, err error) {
	if err := Restore(ctx, d.source); err != nil {
		return nil, false, err
	}
	if err := os.MkdirAll(filepath.Dir(d.dir), 0o755); err != nil {
		return nil, false, err
	}

	lock := flock.New(d.dir + ".lock")
	defer lock.Close()
	if _, err := lock.TryLockContext(ctx, 100*time.Millisecond); err != nil && !filesystem.LacksLocks(err) {
		return nil, false, err
	}

	if recorded, _ := bounded.ReadFile(d.dir+sourceSuffix, bounded.Config); string(recorded) != d.source {
		if err := durable.WriteFile(d.dir+sourceSuffix, []byte(d.source), 0o644); err != nil {
			return nil, false, err
		}
	}
	if sums, err := verifySums(d.dir); err == nil {
		return sums, false, nil
	}

	err = durable.ReplaceDir(d.dir, func(tmp string) (err error) {
		if err := d.write(ctx, tmp); err != nil {
			return err
		}
		if sums, err = sumsOf(tmp); err != nil {
			return err
		}
		return durable.WriteJSON(d.dir+sumsSuffix, sums, 0o644)
	})
	return sums, true, err
}

// derivedPath returns a path in the cache that changes with any of the source's files.
func derivedPath(kind, change, source string, files []string) (string, error) {
	h := sha256.New()
	fmt.Fprint(h, change)

	for _, file := range files {
		name := filepath.Join(source, file)

		var status unix.Stat_t
		if err := unix.Stat(name, &status); err != nil {
			return "", &os.PathError{Op: "stat", Path: name, Err: err}
		}
		if status.Mode&unix.S_IFMT != unix.S_IFREG {
			return "", fmt.Errorf("%s is not a regular file", name)
		}

		// Archives and cp -p set the modification time, but nothing can set the time of the last status change.
		fmt.Fprintln(h, name, status.Size, status.Ctim)
	}

	root, err := diskcache.Root()
	return filepath.Join(root, kind, fmt.Sprintf("%.12x", h.Sum(nil))), err
}

// SourceOf returns the directory that dir was converted or extended from, or dir itself.
func SourceOf(dir string) string { return sourceOf(convertedDir, Unextended(dir)) }

// Unextended returns the directory that Extend has derived dir from, or dir itself.
func Unextended(dir string) string { return sourceOf(extendedDir, dir) }

func sourceOf(kind, dir string) string {
	if filepath.Base(filepath.Dir(dir)) != kind {
		return dir
	}

	if m, ok := remembered(dir); ok {
		return m.source
	}

	source, err := bounded.ReadFile(dir+sourceSuffix, bounded.Config)
	if err != nil {
		return dir
	}
	return string(source)
}

// ModelFilesIn lists those files in dir that a download of the model would have, as paths relative to dir.
func ModelFilesIn(dir string) ([]string, error) {
	all, err := entriesOf(dir)
	return slices.DeleteFunc(all, func(file string) bool { return !IsModelFile(file) }), err
}
