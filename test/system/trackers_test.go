package system

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"carillon"
	"carillon/backend"
	"carillon/internal/mlflow"
	"carillon/internal/mlflow/mlflowtest"
	"carillon/internal/testtool"
	"carillon/launch/isolate"
	"carillon/run"
	"carillon/study/reproduce"
	"carillon/study/sweep"
)

// These tests are not parallel, because they set environment variables.

// trackedForever changes the recipe to a job that runs until it is stopped, and can be resumed with fewer steps.
var trackedForever = []string{"report_to=mlflow", "max_steps=1000000", "lr_scheduler=constant"}

// trackerView is what trackers.py reads from one tracker.
type trackerView struct {
	Status  mlflow.Status
	Params  map[string]string
	Metrics map[string][][2]float32 // steps and values
}

// A real MLflow server and TensorBoard's reader show a run while it trains, and each step once after a kill and a resume.
func TestPythonTrackersFollowARun(t *testing.T) {
	needModules(t, "mlflow", "tensorboard")
	startMLflow(t)
	t.Setenv("MLFLOW_EXPERIMENT_NAME", "bells & whistles")

	r := newRun(t, spec(t, trackedForever...), 1, "")
	r.Spec.SaveSteps = 50
	read := startTrackerReader(t, r.Spec.OutputDir)

	// Both trackers have steps after the checkpoint, so the resumed job repeats steps that they know.
	killEverything(t, r, func(p progress) bool {
		if p.SavedStep == 0 {
			return false
		}

		testtool.Poll(t, 200*time.Millisecond, time.Minute, "both trackers show the running job", func() bool {
			views := read()
			shown := min(len(views["MLflow"].Metrics["train/loss"]), len(views["TensorBoard"].Metrics["train/loss"]))
			return uint64(shown) > p.SavedStep && views["MLflow"].Status == mlflow.Running
		})
		return true
	})

	killed := must(run.Open(r.Spec.OutputDir))
	r.Spec.MaxSteps = len(must(killed.Curve())) + 10
	result, _ := r.resumed(t, 1).runToEnd(t)

	want := map[string][][2]float32{"result/perplexity": {{float32(result.Steps), float32(result.Scores.Values["perplexity"])}}}
	for _, m := range must(result.Curve()) {
		want["train/loss"] = append(want["train/loss"], [2]float32{float32(m.Step), float32(m.Loss)})
		if m.Initial != nil {
			want["eval/loss"] = append(want["eval/loss"], [2]float32{0, float32(*m.Initial.EvalLoss)})
		}
		if m.EvalLoss != nil {
			want["eval/loss"] = append(want["eval/loss"], [2]float32{float32(m.Step), float32(*m.EvalLoss)})
		}
	}

	views := read()
	for tracker, view := range views {
		for name, values := range want {
			if !slices.Equal(view.Metrics[name], values) {
				t.Errorf("%s has the %s\n%v\nwant\n%v", tracker, name, view.Metrics[name], values)
			}
		}
		if view.Params["learning_rate"] != "0.01" || view.Params["method"] != "lora" {
			t.Errorf("%s has the hyperparameters %v", tracker, view.Params)
		}
	}
	if status := views["MLflow"].Status; status != mlflow.Finished {
		t.Errorf("MLflow shows the run as %s", status)
	}
}

// startMLflow starts a real server, and points the environment to it.
func startMLflow(t *testing.T) {
	address := testtool.FreePorts(t, 1)[0]
	_, port, _ := net.SplitHostPort(address)

	mlflowtest.UseOnly(t, "http://"+address)
	t.Setenv("MLFLOW_DISABLE_TELEMETRY", "true")
	t.Setenv("MLFLOW_SERVER_ENABLE_JOB_EXECUTION", "false")

	cmd := testtool.Command(t, program(t, pythonEnv), "-m", "mlflow", "server",
		"--port", port, "--workers", "1", "--backend-store-uri", "sqlite:///mlflow.db")
	cmd.Dir = t.TempDir()
	cmd.Stderr = t.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // The server has child processes.
	must(0, cmd.Start())

	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait()
	})

	testtool.Poll(t, 200*time.Millisecond, 5*time.Minute, "MLflow answers", func() bool {
		response, err := http.Get("http://" + address + "/health")
		if err != nil {
			return false
		}
		return response.Body.Close() == nil
	})
}

// startTrackerReader returns a function that reads a run from each tracker.
func startTrackerReader(t *testing.T, dir string) (read func() map[string]trackerView) {
	cmd := testtool.Command(t, program(t, pythonEnv), "trackers.py", dir)
	cmd.Stderr = t.Output()
	requests := must(cmd.StdinPipe())
	responses := json.NewDecoder(must(cmd.StdoutPipe()))
	must(0, cmd.Start())

	t.Cleanup(func() {
		_ = requests.Close()
		_ = cmd.Wait()
	})

	read = func() (views map[string]trackerView) {
		fmt.Fprintln(requests)
		if err := responses.Decode(&views); err != nil {
			t.Fatalf("trackers.py: %v", err)
		}
		return views
	}

	read() // This waits for Python's imports.
	return read
}

func checkOneFinishedRun(t *testing.T, server *mlflowtest.Server, steps uint64) {
	t.Helper()

	var want []int64
	for i := range int64(steps) {
		want = append(want, i+1)
	}
	if got := server.Steps("train/loss"); !slices.Equal(got, want) {
		t.Errorf("MLflow has the steps %v, want 1 to %d", got, steps)
	}

	if runs := server.Runs(); len(runs) != 1 || runs[0].Info.Status != mlflow.Finished {
		t.Errorf("MLflow has %d runs, want one that has finished", len(runs))
	}
}

func TestTrackerThatWasDownGetsTheRunLater(t *testing.T) {
	testtool.Long(t)
	r := newRun(t, spec(t, "report_to=mlflow"), 1, "")

	mlflowtest.UseOnly(t, "")
	if begun, err := r.train(t.Context()); begun != nil || !strings.Contains(fmt.Sprint(err), "MLFLOW_TRACKING_URI is not set") {
		t.Errorf("without a server: %v", err)
	}

	mlflowtest.UseOnly(t, "http://127.0.0.1:1")
	r.checkBits(t, undisturbedOutcome(t, spec(t)))

	server := mlflowtest.Start(t)
	result, _ := r.resumed(t, 1).runToEnd(t)

	// A reproduction adds no run.
	must(reproduce.Run(testtool.Context(t), carillon.Env{Backend: backend.Go}, result.Dir, reproduce.Options{Out: t.TempDir(), Steps: 1}))
	checkOneFinishedRun(t, server, result.Steps)
}

// The winner of a sweep pauses, and continues its run.
func TestTrackerHasARunForEachTrial(t *testing.T) {
	testtool.Long(t)
	server := mlflowtest.Start(t)

	env := carillon.Env{Backend: backend.Go, Offline: true}
	p := must(newRun(t, spec(t, "report_to=mlflow", "max_steps=6"), 1, "").plan(t.Context(), env))

	config := sweep.Config{Space: sweep.Space{{Key: "learning_rate", Values: []string{"1e-5", "1e-2"}}}}
	config.Dir = t.TempDir()
	must(sweep.Run(testtool.Context(t), env, p, config))

	var rates []string
	for _, logged := range server.Runs() {
		rate, _ := logged.Data.Params.Get("learning_rate")
		rates = append(rates, rate)
	}

	slices.Sort(rates)
	if !slices.Equal(rates, []string{"0.00001", "0.01"}) || !slices.Contains(server.Steps("result/loss"), 6) {
		t.Errorf("the runs have the learning rates %v, and results after the steps %v", rates, server.Steps("result/loss"))
	}
}

// The coordinator and the nodes have MLflow's variables too, but only a process that waits for the job uses them.
func TestTrackerFollowsAClusterThroughItsUser(t *testing.T) {
	testtool.Long(t)
	server := mlflowtest.Start(t)
	c := startCluster(t)
	c.machine("m1", "go")

	r := newRun(t, spec(t, trackedForever...), 1, "")
	r.runner = carillon.Cluster{Client: c.user, NoWait: true}
	must(r.train(t.Context()))

	testtool.Until(t, "a checkpoint", func() bool { return c.status().SavedStep > 0 })
	if len(server.Runs()) > 0 {
		t.Fatal("the cluster has logged to MLflow")
	}

	ctx, stop := context.WithCancel(testtool.Context(t))
	defer stop()

	r.Resume = true
	r.runner = carillon.Cluster{Client: c.user}
	r.status = func(progress) {
		if len(server.Steps("train/loss")) > 0 {
			stop()
		}
	}

	stopped, err := r.train(ctx)
	if !errors.Is(err, carillon.ErrStopped) || !errors.Is(ctx.Err(), context.Canceled) {
		t.Fatalf("MLflow has not shown the running job: %v", err)
	}

	// The run continues without its directory, as it would on another machine.
	r.Spec.OutputDir = t.TempDir()
	r.Spec.MaxSteps = int(stopped.Steps) + 2
	checkOneFinishedRun(t, server, must(r.train(testtool.Context(t))).Steps)
}

func TestTrackerIsClosedToAWorkersJob(t *testing.T) {
	untrusted := isolate.Job{Recipe: recipeOf(spec(t, "report_to=mlflow"))}

	err := isolate.Worker{}.Train(t.Context(), untrusted, nil)
	if !strings.Contains(fmt.Sprint(err), "the server's credentials") {
		t.Errorf("got %v, want a refusal", err)
	}
}
