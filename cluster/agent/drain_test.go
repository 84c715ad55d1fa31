package agent

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"testing"
)

func TestDrainSignalsOnlyARunningAgent(t *testing.T) {
	for isRunning, want := range map[bool]syscall.Signal{true: syscall.SIGTERM, false: syscall.SIGKILL} {
		dir := t.TempDir()
		if isRunning {
			a := &agent{cfg: Config{Dir: dir}}
			unlock, err := a.lock()
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(unlock)
		}

		cmd := exec.CommandContext(t.Context(), "sleep", "60")
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		var ended sync.WaitGroup
		ended.Go(func() { cmd.Wait() })

		if err := os.WriteFile(filepath.Join(dir, pidFile), []byte(strconv.Itoa(cmd.Process.Pid)), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := Drain(t.Context(), dir); err != nil {
			t.Fatal(err)
		}

		cmd.Process.Kill()
		ended.Wait()
		if got := cmd.ProcessState.Sys().(syscall.WaitStatus).Signal(); got != want {
			t.Errorf("agent is running: %t; the process was %v, want %v", isRunning, got, want)
		}
	}
}
