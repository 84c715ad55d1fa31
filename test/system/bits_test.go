package system

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"carillon"
	"carillon/internal/testtool"
	"carillon/internal/timeouts"
	"carillon/job"
)

// The bits depend neither on the number of nodes nor on the all-reduce algorithm.
func TestSameBitsOnAnyNumberOfNodes(t *testing.T) {
	t.Parallel()
	want := undisturbedOutcome(t, spec(t))

	for _, tt := range firstUnlessLong([]struct {
		nodes     int
		algorithm string
	}{{5, "ring"}, {5, "twoshot"}, {3, "twoshot"}, {2, "ring"}}) {
		t.Run(fmt.Sprintf("%s of %d", tt.algorithm, tt.nodes), func(t *testing.T) {
			newRun(t, spec(t, "algorithm="+tt.algorithm), tt.nodes, "").checkBits(t, want)
		})
	}
}

// firstUnlessLong returns all cases for the long tests without the race detector, and otherwise the first.
func firstUnlessLong[T any](cases []T) []T {
	if testtool.Raced || !testtool.WithLongTests() {
		return cases[:1]
	}
	return cases
}

// Nodes and the leading coordinator are killed, alone or in the same step, and a node joins.
func TestSameBitsThroughDrills_Race(t *testing.T) {
	t.Parallel()
	want := undisturbedOutcome(t, spec(t))
	for _, drills := range firstUnlessLong([]string{
		"kill=n1@5,kill=coordinator@5,join=n4@8",
		"kill=n2@4",
		"kill=coordinator@6",
	}) {
		t.Run(drills, func(t *testing.T) {
			newRun(t, spec(t), 3, drills).checkBits(t, want)
		})
	}
}

// The rows of new tokens are trained beside LoRA, on a base model that the submitter has extended.
func TestSameBitsWithNewTokens(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	set := []string{"tokens=[morning]", "special_tokens={eos_token: <end>}"}
	_, want := newRun(t, spec(t, set...), 1, "").runToEnd(t)
	newRun(t, spec(t, set...), 3, "kill=n2@4").checkBits(t, want)
}

// All nodes are killed in one step. The job resumes from its checkpoint with more nodes.
func TestSameBitsWhenAllNodesDie(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	want := undisturbedOutcome(t, spec(t))

	r := newRun(t, spec(t), 2, "kill=n1@7,kill=n2@7")
	if res, err := r.train(testtool.Context(t)); err == nil || !strings.Contains(err.Error(), "all nodes have ended") {
		t.Fatalf("all nodes were killed: got %+v, %v, want an error", res, err)
	}

	r.resumed(t, 3).checkBits(t, want)
}

// long changes the recipe so that the job can be interrupted in its middle.
var long = []string{fmt.Sprintf("max_steps=%d", longSteps), "save_steps=5"}

// All processes get SIGKILL at an arbitrary moment.
func TestSameBitsWhenEverythingIsKilled(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	want := undisturbedOutcome(t, spec(t, long...))

	r := newRun(t, spec(t, long...), 3, "")
	killEverything(t, r, func(s progress) bool { return s.SavedStep >= 5 })
	r.resumed(t, 2).checkBits(t, want)
}

// killEverything runs r in a separate process, and kills that process and all its children
// as soon as ready returns true.
func killEverything(t *testing.T, r *testRun, ready func(progress) bool) {
	t.Helper()
	config, err := json.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}

	cmd := testtool.Command(t, os.Args[0], "launch", string(config))
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	killed := false
	for lines := bufio.NewScanner(out); !killed && lines.Scan(); {
		var s progress
		if err := json.Unmarshal(lines.Bytes(), &s); err != nil {
			t.Fatalf("%q: %v", lines.Text(), err)
		}

		if ready(s) {
			for _, pid := range append(r.processes(t), cmd.Process.Pid) {
				kill(t, pid)
			}
			killed = true
			t.Logf("killed everything at step %d of %d, %d saved", s.Step, s.Steps, s.SavedStep)
			if s.Step >= s.Steps {
				t.Errorf("the job was over already")
			}
		}
	}

	_ = cmd.Wait() // A killed process always ends with an error.
	if !killed {
		t.Fatalf("the run ended before it was killed: %s%s", stderr.String(), logs(r.Spec.OutputDir))
	}
}

// The machine sleeps for longer than a node may be silent: all processes are suspended at once, and continue later.
func TestSameBitsAfterTheMachineSleeps(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	want := undisturbedOutcome(t, spec(t, long...))

	r := newRun(t, spec(t, long...), 2, "")
	var slept sync.Once
	r.status = func(s progress) {
		if s.Step < 5 {
			return
		}

		slept.Do(func() {
			for _, pid := range r.processes(t) {
				send(t, pid, syscall.SIGSTOP)
			}
			time.Sleep(timeouts.Network + 2*time.Second)
			for _, pid := range r.processes(t) {
				send(t, pid, syscall.SIGCONT)
			}
		})
	}

	r.checkBits(t, want)
}

func kill(t *testing.T, pid int) {
	t.Helper()
	send(t, pid, syscall.SIGKILL)
}

func send(t *testing.T, pid int, s syscall.Signal) {
	t.Helper()
	if err := syscall.Kill(pid, s); err != nil {
		t.Errorf("send %v to process %d: %v", s, pid, err)
	}
}

// Ctrl-C stops the job with a checkpoint. The resumed job has the bits of an undisturbed one.
func TestSameBitsAfterCtrlC(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	want := undisturbedOutcome(t, spec(t, long...))

	r := newRun(t, spec(t, long...), 2, "")
	res, err := r.train(r.cancelAt(t, 3))
	if !errors.Is(err, carillon.ErrStopped) || res.State != job.Stopped || res.Steps < 3 || res.Steps >= longSteps {
		t.Fatalf("stopped: %+v, %v%s", res, err, logs(r.Spec.OutputDir))
	}
	t.Logf("stopped after step %d", res.Steps)

	r.resumed(t, 3).checkBits(t, want)
}

// A finished run with a constant learning rate can be extended. It then has the bits of a run that was planned
// with that many steps.
func TestSameBitsAfterTrainingLonger(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	constant := []string{"lr_scheduler=constant", "warmup_steps=2"}
	_, want := newRun(t, spec(t, append(constant, "max_steps=16")...), 1, "").runToEnd(t)

	r := newRun(t, spec(t, append(constant, "max_steps=7")...), 2, "")
	r.runToEnd(t)
	r.Spec.MaxSteps = 16
	r.resumed(t, 2).checkBits(t, want)

	r.Spec.MaxSteps = 5
	if _, err := r.resumed(t, 2).train(testtool.Context(t)); err == nil || !strings.Contains(err.Error(), "step 16") {
		t.Errorf("with fewer steps: %v", err)
	}
}
