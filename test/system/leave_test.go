package system

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"carillon/backend"
	"carillon/cluster/api"
	"carillon/cluster/wire"
	"carillon/internal/testtool"
)

// A machine leaves a job that often evaluates and saves. With -leaves, it leaves at
// different moments: while it fetches, compiles, synchronizes, trains, evaluates or stores.
// Each time the others must let it go, and the result must not change.
func TestLeavingAtAnyMoment(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	set := append(slices.Clone(long), "eval_steps=3", "save_steps=3")
	want := undisturbedOutcome(t, spec(t, set...))

	for i := range *leaves {
		c := startCluster(t)
		c.machine("stays", "go:2")
		got := c.submit("one", spec(t, set...))
		c.until("it trains", func(s api.Status) bool { return s.Step > 0 })

		m := c.machine("leaves", "go:2")
		seen := map[string]bool{} // the distinct states in which the machine's nodes were seen
		s := c.until("the moment to leave", func(s api.Status) bool {
			for _, m := range s.Nodes {
				if strings.HasPrefix(m.Name, "leaves") {
					seen[fmt.Sprint(m.Name, " ", m.State, " rank ", m.Rank, " step ", m.Step)] = true
				}
			}
			return len(seen) > i || s.End != nil
		})

		m.leave <- "a test"
		testtool.Receive(t, m.done)

		res := testtool.Receive(t, got)
		t.Logf("left after step %d, in observed state %d", s.Step, len(seen))
		want.check(t, res)
		checkNobodyLost(t, res)
	}
}

// A node that does not train yet leaves at once, in whatever state it is, even if the store never
// answers.
func TestLeavingBeforeItTrains(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	known := wire.JobInfo{ID: "bells", Spec: spec(t).Encode()}
	stuck := known
	stuck.Model = strings.Repeat("ab", 32)

	for state, info := range map[string]wire.JobInfo{
		"":                {ID: "bells"}, // The node knows no spec yet.
		"fetching":        stuck,
		"opening backend": known,
		"loading":         known,
		"compiling":       known,
		"compiled":        known, // The node waits for the data.
	} {
		t.Run("state "+state, func(t *testing.T) {
			c := startCluster(t)
			if info.Model != "" {
				c.hang("models/" + info.Model + ".json")
			}
			if err := c.user.Submit(t.Context(), info); err != nil {
				t.Fatal(err)
			}

			cmd, waitFor := trainer(t, c.hubs[0])
			if state == "" {
				c.until("the node is listed", func(s api.Status) bool {
					return slices.ContainsFunc(s.Nodes, func(m api.NodeStatus) bool { return m.Name == "n1" })
				})
			} else {
				waitFor(state)
			}

			if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
				t.Fatal(err)
			}
			// The node has no lanes to hand over, so it must not wait the 20 s that it allows for a handover.
			kill := time.AfterFunc(15*time.Second, func() { cmd.Process.Kill() })
			if err := cmd.Wait(); err != nil {
				t.Errorf("the node ended with %v", err)
			}
			kill.Stop()

			if s := c.status(); s.End != nil || len(s.Errors) > 0 {
				t.Errorf("the status reports an error after the node has left: %+v", s)
			}
		})
	}
}

// trainer starts a node's process. waitFor waits until the node logs a state.
func trainer(t *testing.T, hub string) (cmd *exec.Cmd, waitFor func(state string)) {
	t.Helper()
	cmd = testtool.Command(t, os.Args[0], "trainer", "--job", "bells", "--name", "n1", "--coordinators", hub, "--cache", t.TempDir(),
		"--backend", backend.Go)
	hold, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { hold.Close() })

	logReader, stderr, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stderr = stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	stderr.Close()
	t.Cleanup(func() { logReader.Close() })

	lines := bufio.NewScanner(logReader)
	return cmd, func(state string) {
		t.Helper()
		for lines.Scan() {
			if strings.Contains(lines.Text()+" ", "msg="+state+" ") || strings.Contains(lines.Text(), fmt.Sprintf("msg=%q", state)) {
				return
			}
		}
		t.Fatalf("the node never logged %q", state)
	}
}

// hang replaces an object of the store by a named pipe, so that reading it never returns, as
// with a directory on a lost file server.
func (c *cluster) hang(key string) {
	c.t.Helper()
	file := filepath.Join(c.storeDir, filepath.FromSlash(key))
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		c.t.Fatal(err)
	}
	if err := syscall.Mkfifo(file, 0o600); err != nil {
		c.t.Fatal(err)
	}
}
