package hub

import (
	"context"
	"crypto/sha256"
	"fmt"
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
)

// Extend returns the directory of a model that is derived from the files in dir. If the cache lacks it, write fills an empty
// directory. change identifies what write does.
func Extend(ctx context.Context, dir string, files []string, change string, write func(dir string) error) (string, error) {
	extended, _, err := derive(ctx, extendedDir, change, dir, files, write)
	return extended, err
}

func derive(ctx context.Context, kind, change, dir string, files []string, write func(string) error) (_ string, isNew bool, _ error) {
	source, err := filepath.Abs(dir)
	if err != nil {
		return "", false, err
	}
	derived, err := derivedPath(kind, change, source, files)
	if err != nil {
		return "", false, err
	}
	if err := os.MkdirAll(filepath.Dir(derived), 0o755); err != nil {
		return "", false, err
	}

	lock := flock.New(derived + ".lock")
	defer lock.Close()
	if _, err := lock.TryLockContext(ctx, 100*time.Millisecond); err != nil && !filesystem.LacksLocks(err) {
		return "", false, err
	}
	if _, err := os.Stat(derived); err == nil {
		return derived, false, nil
	}

	if err := durable.WriteFile(derived+sourceSuffix, []byte(source), 0o644); err != nil {
		return "", false, err
	}
	if err := durable.ReplaceDir(derived, write); err != nil {
		return "", false, err
	}
	return derived, true, nil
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
