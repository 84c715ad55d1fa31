// Package diskcache keeps a cache on disk within a limit, by removing the entries that were least
// recently used.
//
// An entry is a file or a directory. Its modification time says when it was last used; Touch sets it.
// A process holds a shared file lock on the whole cache while it uses entries (Use), and Trim
// removes nothing unless it gets that lock exclusively. So no entry is being written during a Trim, and
// Trim can safely remove the partial entries that a killed process has left.
//
// The kernel releases the lock of a process that dies. An interrupted Trim may leave a directory with
// some of its files, so readers must check an entry before they use it.
package diskcache

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"carillon/internal/filesystem"

	"github.com/gofrs/flock"
	"golang.org/x/sys/unix"
)

// Cache consists of one or more directories whose entries share a size limit.
type Cache struct {
	Dir  string   // directory that holds the lock file and entries
	More []string // further directories with entries, inside Dir or not; they need not exist
}

// lockFile is the file in Dir that processes lock.
const lockFile = ".lock"

// lockRetryInterval is how often Use checks whether Trim has ended.
const lockRetryInterval = 20 * time.Millisecond

func (c Cache) lock() *flock.Flock { return flock.New(filepath.Join(c.Dir, lockFile)) }

// Use protects all entries from Trim until release is called. It waits for a Trim that is running.
func (c Cache) Use(ctx context.Context) (release func(), err error) {
	if err := os.MkdirAll(c.Dir, 0o755); err != nil {
		return nil, err
	}

	lock := c.lock()
	_, err = lock.TryRLockContext(ctx, lockRetryInterval)
	if filesystem.LacksLocks(err) {
		return nil, fmt.Errorf("the file system of %s has no file locks (%w); put the cache on another one", c.Dir, err)
	}
	if err != nil {
		return nil, fmt.Errorf("lock the cache %s: %w", c.Dir, err)
	}

	return func() { _ = lock.Close() }, nil
}

// Touch marks an entry as just used. It ignores errors, whose only effect is that the entry may be evicted sooner.
func Touch(path string) { _ = os.Chtimes(path, time.Time{}, time.Now()) }

// Trim evicts the least recently used entries until the cache is within the limit. It never evicts the paths in keep,
// and does nothing while any process uses the cache.
func (c Cache) Trim(limit Limit, keep ...string) error {
	lock := c.lock()
	defer lock.Close()

	alone, err := lock.TryLock()
	if err != nil {
		return ignoreMissing(err)
	}
	if !alone {
		return nil
	}

	// Even if a directory cannot be listed, trim the entries that were found.
	all, err := c.entries()
	for _, e := range limit.excess(all, keep, time.Now()) {
		err = errors.Join(err, os.RemoveAll(e.path))
	}
	return err
}

// Hold protects an entry from TrimUnheld until its file is closed. It does nothing on a file system without locks.
func Hold(f *os.File) { _ = unix.Flock(int(f.Fd()), unix.LOCK_SH) }

// TrimUnheld evicts the least recently used entries until the cache is within the limit, except those that a process holds. It
// is for a cache whose entries are single files, and whose users call Hold instead of Use.
func (c Cache) TrimUnheld(limit Limit) error {
	all, err := c.entries()

	var held []string
	for _, e := range all {
		if IsHeld(e.path) {
			held = append(held, e.path)
		}
	}

	for _, e := range limit.excess(all, held, time.Now()) {
		err = errors.Join(err, os.RemoveAll(e.path))
	}
	return err
}

// IsHeld reports whether a process has called Hold on the file, and still has it open.
func IsHeld(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()

	return errors.Is(unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB), unix.EWOULDBLOCK)
}

// entry is a file or directory of a cache.
type entry struct {
	path string
	size int64 // size in bytes, including a directory's contents
	used time.Time
}

// entries lists the cache's entries. If a directory cannot be read, it returns the other entries along with the error.
func (c Cache) entries() (all []entry, err error) {
	for _, dir := range append([]string{c.Dir}, c.More...) {
		files, dirErr := os.ReadDir(dir)
		err = errors.Join(err, ignoreMissing(dirErr))

		for _, f := range files {
			path := filepath.Join(dir, f.Name())
			if f.Name() == lockFile || slices.Contains(c.More, path) {
				continue
			}
			if info, err := f.Info(); err == nil {
				all = append(all, entry{path: path, size: sizeOf(path), used: info.ModTime()})
			}
		}
	}
	return all, err
}

// blockSize is the minimum size in bytes that is counted for a file, so that empty files cannot pile up.
const blockSize = 4096

// sizeOf returns the size in bytes of a file or a directory tree. It skips what it cannot read.
func sizeOf(path string) (size int64) {
	_ = filepath.Walk(path, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			size += max(info.Size(), blockSize)
		}
		return nil
	})
	return size
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
