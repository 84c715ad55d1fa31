package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"syscall"
)

// A scratch directory is named .NAME-carillon-NUMBER. Its process holds a lock on the file scratchLock in it, which the
// operating system releases if the process is killed. That file is created first and removed last.
const (
	scratchMark = "-carillon-"
	scratchLock = "lock"
)

var scratchName = regexp.MustCompile(`^\..*` + scratchMark + `\d+$`)

// Scratch is a hidden directory for unfinished work. If its process is killed, the next NewScratch beside it removes it.
type Scratch struct {
	dir  string
	lock *os.File
}

// NewScratch creates a scratch directory beside path, and so on the same file system. It first removes those that killed
// processes have left there. On a file system without locks they stay, because they look like those in use.
func NewScratch(path string) (*Scratch, error) {
	path = filepath.Clean(path)
	parent := filepath.Dir(path)
	if err := os.MkdirAll(parent, 0o755); err != nil {
		return nil, err
	}

	removeAbandoned(parent)

	// Until the directory is locked, another process may take it for abandoned and remove it.
	for {
		dir, err := os.MkdirTemp(parent, "."+filepath.Base(path)+scratchMark+"*")
		if err != nil {
			return nil, err
		}

		lock, err := os.OpenFile(filepath.Join(dir, scratchLock), os.O_RDWR|os.O_CREATE, 0o600)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, errors.Join(err, os.Remove(dir))
		}

		s := &Scratch{dir: dir, lock: lock}
		if err := s.acquire(); !errors.Is(err, syscall.EWOULDBLOCK) && !errors.Is(err, fs.ErrNotExist) {
			return s, nil // Any other error means that the file system has no locks.
		}
		_ = lock.Close() // Nothing was written to it.
	}
}

// Path returns the path of an entry in the directory. The name "lock" is reserved.
func (s *Scratch) Path(name string) string { return filepath.Join(s.dir, name) }

// acquire locks the directory. It fails if another process holds the lock, or has removed the directory.
func (s *Scratch) acquire() error {
	if err := syscall.Flock(int(s.lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return err
	}

	_, err := os.Stat(s.Path(scratchLock))
	return err
}

// Remove removes the directory with its contents.
func (s *Scratch) Remove() error {
	entries, err := os.ReadDir(s.dir)
	for _, e := range entries {
		if e.Name() != scratchLock {
			err = errors.Join(err, os.RemoveAll(s.Path(e.Name())))
		}
	}
	if err != nil {
		return errors.Join(err, s.lock.Close())
	}

	return errors.Join(os.Remove(s.Path(scratchLock)), s.lock.Close(), os.RemoveAll(s.dir))
}

// removeAbandoned removes the scratch directories in parent that no process holds. It ignores errors, because another
// user's directory must not stop this process's work.
func removeAbandoned(parent string) {
	entries, _ := os.ReadDir(parent)
	for _, e := range entries {
		if !e.IsDir() || !scratchName.MatchString(e.Name()) {
			continue
		}

		dir := filepath.Join(parent, e.Name())
		lock, err := os.OpenFile(filepath.Join(dir, scratchLock), os.O_RDWR, 0)
		if err != nil {
			_ = os.Remove(dir) // This removes only an empty directory.
			continue
		}

		s := &Scratch{dir: dir, lock: lock}
		if s.acquire() != nil {
			_ = lock.Close()
			continue
		}
		_ = s.Remove()
	}
}
