package hub

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"carillon/internal/bounded"
	"carillon/internal/filesystem"
)

// fileSums describes each file of a derived model, by its relative path: the SHA-256 of a regular file in hex, or the target of a link.
// A link leads to a file of the source, which is not the cache's to verify.
type fileSums map[string]string

func sumsOf(dir string) (fileSums, error) {
	sums := fileSums{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}

		path := filepath.Join(dir, name)
		switch {
		case entry.Type().IsRegular():
			sums[name], err = hashAndKeep(path)
		case !entry.IsDir():
			sums[name], err = os.Readlink(path)
		}
		return err
	})
	return sums, err
}

var errNoSums = errors.New("no hashes are stored")

// verifySums returns an error unless a derived model has exactly the files that it was made with.
func verifySums(dir string) (fileSums, error) {
	var want fileSums
	if err := bounded.ReadJSON(dir+sumsSuffix, bounded.Config, &want); err != nil {
		return nil, errNoSums
	}

	got, err := sumsOf(dir)
	if err != nil {
		return nil, err
	}
	if !maps.Equal(got, want) {
		return nil, errors.New("its files do not have their hashes")
	}
	return got, nil
}

// CheckCopy returns an error if dir is a derived model that is known to be damaged. It is for a copy that could not be made again. One
// without hashes passes, because it may be all that is left of an old run's base model.
func CheckCopy(dir string) error {
	if SourceOf(dir) == dir || !exists(dir) {
		return nil
	}

	if _, err := verifySums(dir); err != nil && !errors.Is(err, errNoSums) {
		return fmt.Errorf("the copy of %s in %s is damaged: %w; use the model itself", Portable(dir), dir, err)
	}
	return nil
}

// fileVersion changes whenever a file is written or replaced.
type fileVersion struct {
	device  uint64
	inode   uint64
	size    int64
	changed unix.Timespec
}

func versionOf(path string) (fileVersion, error) {
	var status unix.Stat_t
	if err := unix.Stat(path, &status); err != nil {
		return fileVersion{}, &os.PathError{Op: "stat", Path: path, Err: err}
	}

	device := uint64(status.Dev) // Its type depends on the system.
	return fileVersion{device: device, inode: status.Ino, size: status.Size, changed: status.Ctim}, nil
}

// keptHashes maps a fileVersion of a derived model to its hash. A job identifies its base model by the same hashes that verify it, so a
// process reads the weights once for both.
var keptHashes sync.Map

// clockTick is the coarsest resolution of a file system's times. Within one tick, a second write may leave the fileVersion as it is.
const clockTick = 2 * time.Second

func hashAndKeep(path string) (string, error) {
	version, err := versionOf(path)
	if err != nil {
		return "", err
	}
	isSettled := time.Since(time.Unix(version.changed.Unix())) > clockTick

	sum, err := HashFile(path)
	if err == nil && isSettled {
		keptHashes.Store(version, sum)
	}
	return sum, err
}

// HashFile returns the SHA-256 of a model's file in hex. It is an error if the Hub's cache stores the file under another SHA-256.
func HashFile(path string) (string, error) {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return "", err
	}

	version, err := versionOf(path)
	if err != nil {
		return "", err
	}
	if sum, ok := keptHashes.Load(version); ok {
		return sum.(string), nil
	}

	sum, err := filesystem.HashFile(path, sha256.New())
	if err != nil {
		return "", err
	}

	// Other programs and users share that cache, and the change may be somebody's work, so the file is not replaced.
	if want := filepath.Base(path); isLargeBlob(path) && sum != want {
		return "", fmt.Errorf("%s has changed since it was downloaded (its SHA-256 is %.12s); remove it to fetch it again", path, sum)
	}
	return sum, nil
}

// isLargeBlob reports whether path is a model's file in the Hub's cache that is named by its SHA-256. Small files are named by a SHA-1.
func isLargeBlob(path string) bool {
	name := filepath.Base(path)
	blobs := filepath.Dir(path)
	isBlob := filepath.Base(blobs) == "blobs" && strings.HasPrefix(filepath.Base(filepath.Dir(blobs)), "models--")
	return isBlob && len(name) == 2*sha256.Size && sumPattern.MatchString(name)
}
