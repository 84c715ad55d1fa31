package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"carillon/internal/wait"
)

// dir is the path of a daemon's directory.
type dir string

// These files are in a daemon's directory.
const (
	lockFile    = "lock"    // locked while the daemon or its shell runs, and while a request changes the directory
	statusFile  = "status"  // a Status, which the daemon rewrites every second
	logFile     = "log"     // the output of the daemon and its nodes
	stoppedFile = "stopped" // exists if a request has stopped the daemon, and will fetch the log
	keptDir     = "kept"    // the agent's directory, while one daemon replaces another

	// privateDir has all keys and data.
	privateDir      = "private"
	configFile      = privateDir + "/config"
	credentialsFile = privateDir + "/credentials"
	tlsDir          = privateDir + "/tls"
	agentDir        = privateDir + "/node"
	coordinatorDir  = privateDir + "/coordinator"
)

func (d dir) path(name string) string { return filepath.Join(string(d), name) }

func (d dir) has(name string) bool {
	_, err := os.Stat(d.path(name))
	return err == nil
}

// create creates the directory, unless it exists. Other users can predict its name, so it must not be theirs.
func (d dir) create() error {
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return fmt.Errorf("%w; set TMPDIR to another directory", err)
	}

	info, err := os.Lstat(string(d))
	if err != nil {
		return err
	}

	isOwn := info.Sys().(*syscall.Stat_t).Uid == uint32(os.Getuid())
	if !isOwn || !info.IsDir() || info.Mode().Perm()&0o077 != 0 {
		return fmt.Errorf("%s is not a private directory of this user; remove it, or set TMPDIR to another directory", d)
	}
	return nil
}

// pollInterval is how often a request looks whether a daemon has started or ended.
const pollInterval = 50 * time.Millisecond

// acquire locks the directory. If a daemon holds the lock, acquire returns no file, and the daemon's status.
func (d dir) acquire(ctx context.Context) (*os.File, Status, error) {
	for {
		lock, err := d.tryLock()
		if lock != nil {
			return lock, Status{}, nil
		}

		// The directory may be removed at any moment, by the shell of a daemon that has just ended.
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, Status{}, err
		}
		if s := d.status(); s.Running {
			return nil, s, nil
		}

		if !wait.Sleep(ctx, pollInterval, nil) {
			return nil, Status{}, ctx.Err()
		}
	}
}

// tryLock returns the locked file, or nil if another process holds the lock. Child processes can inherit the lock with the file.
func (d dir) tryLock() (_ *os.File, err error) {
	if err := d.create(); err != nil {
		return nil, err
	}
	lock, err := os.OpenFile(d.path(lockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}

	err = syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return nil, lock.Close()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w; set TMPDIR to another directory", d, err), lock.Close())
	}

	// The previous holder may have removed the file after it was opened here.
	opened, _ := lock.Stat()
	current, _ := os.Stat(d.path(lockFile))
	if !os.SameFile(opened, current) {
		return nil, lock.Close()
	}
	return lock, nil
}

// status returns the status that the daemon wrote last, or the zero Status. The file's age counts as silence, so that a frozen
// daemon does not seem to hear a leader.
func (d dir) status() (s Status) {
	text, _ := os.ReadFile(d.path(statusFile))
	if json.Unmarshal(text, &s) != nil {
		return Status{}
	}

	s.Silence += max(0, time.Since(s.Time))
	return s
}

// write replaces a file atomically. It does not sync, because nothing here is used after a crash of the host.
func (d dir) write(name string, data []byte) error {
	temporary := fmt.Sprintf("%s.%d", d.path(name), os.Getpid())
	if err := os.WriteFile(temporary, data, 0o600); err != nil {
		return err
	}
	return os.Rename(temporary, d.path(name))
}

func (d dir) writeJSON(name string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return d.write(name, text)
}

// sweep reports on the daemon that has ended here, if any, and removes its files. The caller holds the lock.
func (d dir) sweep() (Status, error) {
	s := Status{Failure: d.status().Failure, Log: d.log()}
	if s.Failure == "" && d.has(statusFile) && !d.has(stoppedFile) {
		s.Failure = "its processes were killed, or it has restarted"
	}

	var errs []error
	for _, name := range []string{statusFile, privateDir, logFile, stoppedFile} {
		errs = append(errs, os.RemoveAll(d.path(name)))
	}
	return s, errors.Join(errs...)
}

// maxLogSize is the number of bytes of a log that a Status has at most.
const maxLogSize = 4 << 20

// log returns the end of the daemon's log.
func (d dir) log() string {
	f, err := os.Open(d.path(logFile))
	if err != nil {
		return ""
	}
	defer f.Close()

	omission := ""
	if omitted, err := f.Seek(-maxLogSize, io.SeekEnd); err == nil && omitted > 0 {
		omission = fmt.Sprintf("(the first %d bytes of this log are omitted)\n", omitted)
	}

	text, _ := io.ReadAll(f) // A part of the log is better than none.
	return omission + string(text)
}
