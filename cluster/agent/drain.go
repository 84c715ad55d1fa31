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
)

// Drain tells the agent that uses a directory on this machine to leave, and waits until it has ended. Saving a large state
// takes minutes, so it has no time limit.
func Drain(ctx context.Context, dir string) error {
	path := filepath.Join(dir, pidFile)
	pid, err := readPID(path)
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("no carillon node is running in directory %s (%w)", dir, err)
	}
	if err != nil {
		return err
	}
	if err := syscall.Kill(pid, syscall.SIGTERM); err != nil && !errors.Is(err, syscall.ESRCH) {
		return fmt.Errorf("process %d: %w", pid, err)
	}
	for tick := time.Tick(200 * time.Millisecond); ctx.Err() == nil; <-tick {
		if now, _ := readPID(path); now != pid || syscall.Kill(pid, 0) != nil { // the process removes the file last
			return nil
		}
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
