package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/gofrs/flock"
)

// Drain tells the agent that uses dir on this machine to leave, and waits until it has ended. Drain has no time
// limit of its own, because saving a large state takes minutes.
func Drain(ctx context.Context, dir string) error {
	path := filepath.Join(dir, pidFile)
	pid, err := readPID(path)
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("no carillon node is running in directory %s (%w)", dir, err)
	}
	if err != nil {
		return err
	}

	// An agent that was killed leaves its PID file behind, and the id may now belong to another process, which must
	// not get the signal. A running agent holds the lock, so if the lock is free, there is nothing to drain.
	lock := flock.New(filepath.Join(dir, lockFile))
	isStale, err := lock.TryRLock()
	if err != nil {
		return err
	}
	if isStale {
		return lock.Unlock()
	}

	if err := syscall.Kill(pid, syscall.SIGTERM); err != nil && !errors.Is(err, syscall.ESRCH) {
		return fmt.Errorf("process %d: %w", pid, err)
	}

	tick := time.Tick(200 * time.Millisecond)
	for ctx.Err() == nil {
		// The agent removes the PID file after its nodes have ended.
		current, _ := readPID(path)
		hasEnded := current != pid || syscall.Kill(pid, 0) != nil
		if hasEnded {
			return nil
		}
		<-tick
	}
	return ctx.Err()
}

func readPID(path string) (int, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil || pid < 1 {
		return 0, fmt.Errorf("%s: %q is not a process id", path, text)
	}
	return pid, nil
}
