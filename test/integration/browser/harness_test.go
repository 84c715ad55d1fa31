package browser

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"carillon/backend/backendtest"
	"carillon/cluster/api"
	"carillon/cluster/client"
	"carillon/export/infertest"
	"carillon/internal/testtool"
)

func must[T any](x T, err error) T {
	if err != nil {
		panic(err)
	}
	return x
}

// programFromEnv returns the program that an environment variable names, and skips the test if it is not set.
func programFromEnv(t *testing.T, name string) string {
	t.Helper()
	path := os.Getenv(name)
	if path == "" {
		t.Skipf("%s is not set: see test/README.md", name)
	}
	return path
}

// buildCarillon builds the program, and returns its path.
func buildCarillon(t *testing.T) string {
	t.Helper()
	exe := filepath.Join(t.TempDir(), "carillon")

	// The main module has the checksums of all the program's dependencies, and this module does not.
	cmd := testtool.Command(t, "go", "build", "-o", exe, "carillon/cmd/carillon")
	cmd.Dir = "../../.."
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build carillon: %v\n%s", err, out)
	}
	return exe
}

// startProcess runs a command until the test ends, and returns its standard output. Its log is shown if the test fails.
func startProcess(t *testing.T, exe string, args ...string) io.Reader {
	t.Helper()
	cmd := testtool.Command(t, exe, args...)

	// The process must not join a cluster that the user's environment names.
	cmd.Env = append(cmd.Environ(), "CARILLON_COORDINATORS=", "CARILLON_TLS=", "CARILLON_TOKEN=")

	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	stdout := must(cmd.StdoutPipe())
	must(0, cmd.Start())

	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("carillon %s:\n%s", args[0], &stderr)
		}
	})
	return stdout
}

// startServer serves the model in the directory base under the name "tiny", and returns the URL of the web UI.
func startServer(t *testing.T, exe, base string, flags ...string) string {
	t.Helper()
	args := []string{"serve", "tiny=" + base, "--listen", "127.0.0.1:0", "--dir", t.TempDir(), "--backend", "go", "--offline"}
	stdout := startProcess(t, exe, append(args, flags...)...)

	line, err := bufio.NewReader(stdout).ReadString('\n')
	url := regexp.MustCompile(`http://[^\s,]+`).FindString(line)
	if url == "" {
		t.Fatalf("the server has printed %q instead of its address: %v", line, err)
	}
	return url
}

// cluster is a coordinator and a machine m1 with two nodes.
type cluster struct {
	t       *testing.T
	address string
	user    *client.Client
}

func startCluster(t *testing.T, exe string) cluster {
	t.Helper()

	// A coordinator also listens on the next port.
	address := testtool.FreePorts(t, 2)[0]
	startProcess(t, exe, "coordinator", "--name", "c1", "--listen", address, "--coordinators", address,
		"--dir", t.TempDir(), "--store", t.TempDir())

	user := must(client.Dial(address, nil))
	t.Cleanup(user.Close)
	if _, err := user.Await(t.Context()); err != nil {
		t.Fatal(err)
	}

	startProcess(t, exe, "node", "--name", "m1", "--coordinators", address, "--dir", t.TempDir(),
		"--devices", "go:2", "--spot", "off", "--offline")
	return cluster{t: t, address: address, user: user}
}

// awaitTraining waits until both nodes train and have passed the given step. It returns the process id of the named node.
func (c cluster) awaitTraining(node string, step uint64) (pid int) {
	c.t.Helper()

	var status api.Status
	testtool.Until(c.t, "two nodes train", func() bool {
		status = must(c.user.Status(c.t.Context(), ""))
		return len(status.Roster.Members) == 2 && status.Step > step
	})

	i := slices.IndexFunc(status.Nodes, func(n api.NodeStatus) bool { return n.Name == node && n.Rank >= 0 })
	if i < 0 || status.Nodes[i].PID <= 0 {
		c.t.Fatalf("no process of %s trains: %+v", node, status.Nodes)
	}
	return status.Nodes[i].PID
}

// writeTinyModel writes a GPT-2 with one layer and random weights, and returns its directory.
func writeTinyModel(t *testing.T) string {
	const config = `{"model_type": "gpt2", "architectures": ["GPT2LMHeadModel"], "vocab_size": 280, "n_embd": 32, "n_head": 4,
		"n_layer": 1, "n_positions": 64, "n_inner": null, "activation_function": "gelu_new", "layer_norm_epsilon": 1e-05,
		"initializer_range": 0.02, "tie_word_embeddings": true, "bos_token_id": 279, "eos_token_id": 279}`

	dir := t.TempDir()
	must(0, infertest.Make(backendtest.Go(t), dir, config, 280, 1))
	return dir
}

// writeBells writes a dataset of prompts and completions, and returns its path.
func writeBells(t *testing.T) string {
	var records bytes.Buffer
	for i := range 60 {
		fmt.Fprintf(&records, `{"prompt": "the bell number %d ", "completion": "rings %d times in the morning"}`+"\n", i, i*7%11)
	}

	path := filepath.Join(t.TempDir(), "data.jsonl")
	must(0, os.WriteFile(path, records.Bytes(), 0o644))
	return path
}
