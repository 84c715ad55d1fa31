package coordinator

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"carillon/internal/testtool"
	"carillon/objstore/dir"
)

// childEnv makes the test binary run a coordinator. Its value is a childConfig as JSON.
const childEnv = "CARILLON_TEST_COORDINATOR"

type childConfig struct {
	ID    string
	Peers []Peer
	Dir   string
}

// runAsChild runs a coordinator until stdin closes.
func runAsChild(text string) error {
	var cc childConfig
	if err := json.Unmarshal([]byte(text), &cc); err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		io.Copy(io.Discard, os.Stdin)
		cancel()
	}()

	store, err := dir.Open(filepath.Join(cc.Dir, "store"))
	if err != nil {
		return err
	}
	c, err := Open(context.Background(), Config{
		ID: cc.ID, Peers: cc.Peers, Dir: filepath.Join(cc.Dir, cc.ID), Store: store, OutputDir: cc.Dir, Log: quiet,
	})
	if err != nil {
		return err
	}
	return c.Run(ctx)
}

// After SIGKILL of the leader another one answers, and the killed coordinator comes back on its
// port with its directory.
func TestLeaderIsReplacedAfterSIGKILL(t *testing.T) {
	t.Parallel()
	c := &testCluster{t: t, dir: t.TempDir()}
	ps := peers(t, 3)
	spawn := func(id string) *exec.Cmd {
		text, err := json.Marshal(childConfig{id, ps, c.dir})
		if err != nil {
			t.Fatal(err)
		}
		cmd := testtool.Command(t, os.Args[0])
		cmd.Env = append(os.Environ(), childEnv+"="+string(text))
		cmd.Stderr = os.Stderr
		if _, err := cmd.StdinPipe(); err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			cmd.Process.Kill()
			cmd.Wait()
		})
		return cmd
	}

	procs := map[string]*exec.Cmd{}
	for _, p := range ps {
		procs[p.ID] = spawn(p.ID)
		c.hubs = append(c.hubs, "nats://"+p.NATS)
	}
	c.user = c.control("")

	for range 3 {
		old := c.status().Leader.ID
		if err := procs[old].Process.Kill(); err != nil {
			t.Fatal(err)
		}
		if leader := c.status().Leader.ID; leader == old {
			t.Errorf("%s leads, although it was killed", old)
		}
		procs[old].Wait()
		procs[old] = spawn(old)
	}
}
