package system

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon"

	"carillon/cluster/api"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/objstore/dir"
)

// refused runs r and checks that the error contains all texts.
func (r *testRun) refused(t *testing.T, texts ...string) {
	t.Helper()
	_, err := r.train(testtool.Context(t))
	if err == nil {
		t.Fatalf("no error; want one with %q", texts)
	}
	for _, want := range texts {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("got error %q, want one with %q", err, want)
		}
	}
}

// A job never overwrites a checkpoint in its output directory, and resumes only its own.
func TestOutputOfAnotherJobIsRefused(t *testing.T) {
	t.Parallel()
	r := newRun(t, spec(t, "max_steps=4"), 1, "")
	r.runToEnd(t)
	r.refused(t, "step 4", "resume the job", "output_dir")

	for _, tt := range []struct{ set, key string }{
		{"learning_rate=1e-3", "learning_rate"},
		{"lora.r=8", "lora"},
		{"lanes=4", "lanes"},
		{"seed=1", "seed"},
	} {
		t.Run(tt.key, func(t *testing.T) {
			other := r.resumed(t, 1)
			other.Spec = with(t, recipeOf(other.Spec), tt.set).Spec()
			other.refused(t, "another job", tt.key)
		})
	}
}

// A drill that does not fire is an error, because nothing was rehearsed. If the recipe sets the
// number of steps, the job is refused before anything starts.
func TestDrillThatDoesNotFireIsAnError(t *testing.T) {
	t.Parallel()
	newRun(t, spec(t, "max_steps=4"), 2, "kill=n2@9").refused(t, "kill=n2@9", "fire")
	newRun(t, spec(t, "max_steps=0", "num_epochs=0.4"), 2, "kill=n2@9").refused(t, "kill=n2@9", "not fired")
}

// A job that needs too much memory is refused before anything starts.
func TestTooLargeJobIsRefused(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	r := newRun(t, spec(t, "micro_batch_size=65536", "lanes=64", "neftune_noise_alpha=1"), 64, "")
	r.refused(t, "activations of 1 x 1966080 tokens", "use ")
	if logs(r.Spec.OutputDir) != "" {
		t.Error("processes were started")
	}
}

// Unusable data gives one error, before any process is started.
func TestWrongDataIsAnError(t *testing.T) {
	t.Parallel()
	r := newRun(t, spec(t), 2, "")
	r.Spec.Datasets[0].Path = filepath.Join(t.TempDir(), "none.jsonl")
	r.refused(t, "none.jsonl")

	r = newRun(t, spec(t), 2, "")
	write(t, r.Spec.Datasets[0].Path, "")
	r.refused(t, "data.jsonl")
	if logs(r.Spec.OutputDir) != "" {
		t.Error("processes were started")
	}

	r = newRun(t, spec(t), 2, "")
	write(t, r.Spec.Datasets[0].Path, strings.Repeat(`{"prompt": "the bell", "completion": " rings"}`+"\n", 1200)+`{"prompt": 3}`+"\n")
	r.refused(t, "data.jsonl:1201", "prompt")
}

// A coordinator whose port is in use ends with an error that names the port.
func TestTakenPortIsAnError(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()

	free := testtool.FreePorts(t, 1)[0]
	for _, peer := range []string{
		"c1=" + taken.Addr().String() + "=" + free,
		"c1=" + free + "=" + taken.Addr().String(),
	} {
		out := t.TempDir()
		if _, err := dir.Open(out); err != nil {
			t.Fatal(err)
		}

		cmd := testtool.Command(t, os.Args[0], "voter", "--id", "c1", "--peers", peer, "--dir", filepath.Join(out, "ledger"), "--store",
			out, "--out", out)
		hold, err := cmd.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}

		text, err := cmd.CombinedOutput()
		hold.Close()
		_, port, _ := net.SplitHostPort(taken.Addr().String())
		if err == nil || !strings.Contains(string(text), port) || !strings.Contains(string(text), "in use") {
			t.Errorf("%s: %v, %s; want an error that names port %s as in use", peer, err, text, port)
		}
	}
}

// errors.Is recognizes a node's error after it has passed through a heartbeat, the ledger and the client. It also
// recognizes the leader's errors.
func TestErrorsCrossTheCluster(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	c := startCluster(t)
	if _, err := c.user.Status(t.Context(), "none"); !errors.Is(err, api.ErrNoJob) {
		t.Errorf("the status of no job: %v, want ErrNoJob", err)
	}

	c.machine("m1", "go")
	for _, runner := range []carillon.Runner{carillon.Local{}, carillon.Cluster{Client: c.user}} {
		r := newRun(t, spec(t, "learning_rate=1e6", "weight_decay=1000"), 1, "")
		r.runner = runner
		res, err := r.train(testtool.Context(t))
		if !errors.Is(err, carillon.ErrNotFinite) || errors.Is(err, carillon.ErrStoreFull) || res.State != job.Failed {
			t.Errorf("%T: %v, want a failed run and ErrNotFinite", runner, err)
		}
	}
}
