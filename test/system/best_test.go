package system

import (
	"math"
	"path/filepath"
	"strings"
	"testing"

	"carillon/internal/testtool"
	"carillon/job"
	"carillon/run"
	"carillon/train"
)

// early changes the recipe so that it overfits soon: the learning rate is far too high, and
// the validation examples differ from the training examples.
var early = []string{
	"load_best_model_at_end=true", "early_stopping_patience=2", "eval_steps=2", "max_steps=40", "learning_rate=7e-2", "save_total_limit=1",
}

// The job exports its best state, not the last one, and ends when the validation loss stops
// improving. The bits are the same on any number of nodes, with nodes killed or not.
func TestBestStateHasSameBits(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	r := newRun(t, spec(t, early...), 1, "")
	res, want := r.runToEnd(t)
	checkBest(t, r, res)

	for _, tt := range []struct {
		nodes  int
		drills string
	}{{3, "kill=n2@3,kill=coordinator@4"}, {2, ""}} {
		got, bits := newRun(t, spec(t, early...), tt.nodes, tt.drills).runToEnd(t)
		if bits != want || got.BestStep != res.BestStep || got.Steps != res.Steps {
			t.Errorf("%d nodes, %q: best of step %d of %d, sha256 %s; want step %d of %d, %s",
				tt.nodes, tt.drills, got.BestStep, got.Steps, got.AdapterSHA256, res.BestStep, res.Steps, res.AdapterSHA256)
		}
	}

	dead := newRun(t, spec(t, early...), 2, "kill=n1@7,kill=n2@7")
	if _, err := dead.train(testtool.Context(t)); err == nil {
		t.Fatal("all nodes were killed, but the run reports no error")
	}
	dead.resumed(t, 3).checkBits(t, want)

	resumed, err := r.resumed(t, 2).train(testtool.Context(t))
	if err != nil {
		t.Fatal(err)
	}
	if resumed.AdapterSHA256 != want.adapter || !resumed.EarlyStopped {
		t.Errorf("resume of a job that had stopped early: %+v", resumed)
	}
}

// A run that ruins its model exports an earlier checkpoint with a warning. Faults do not change its bits.
func TestAWorseModelIsNotDelivered(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	keys := func(limit string) job.Spec {
		return spec(t, "max_loss_increase="+limit, "eval_steps=2", "max_steps=12",
			"method=full", "learning_rate=0.5", "warmup_steps=11")
	}

	res, want := newRun(t, keys("0.1"), 1, "").runToEnd(t)
	warned := strings.Contains(strings.Join(res.Warnings, "\n"), "the validation set chose it")
	if res.BestStep == 0 || res.BestStep == res.Steps || !warned {
		t.Fatalf("step %d of %d is exported, with the warnings %q", res.BestStep, res.Steps, res.Warnings)
	}

	if got, bits := newRun(t, keys("0.1"), 3, "kill=n2@3,kill=coordinator@4").runToEnd(t); bits != want || got.BestStep != res.BestStep {
		t.Errorf("with faults: step %d, %v; want step %d, %v", got.BestStep, bits, res.BestStep, want)
	}

	_, last := newRun(t, keys("0"), 1, "").runToEnd(t)
	got, bits := newRun(t, keys("1000"), 1, "").runToEnd(t)
	if got.BestStep != 0 || bits.adapter != last.adapter || last.adapter == want.adapter {
		t.Errorf("within the limit: best step %d, %v; want the last checkpoint, %v", got.BestStep, bits, last)
	}
}

// checkBest compares the result with the metrics: the best step is the first with the lowest
// validation loss, and the job ends after two more evaluations.
func checkBest(t *testing.T, r *testRun, res *run.Run) {
	t.Helper()
	metrics, err := train.ReadMetrics(filepath.Join(r.Spec.OutputDir, run.MetricsFile))
	if err != nil {
		t.Fatal(err)
	}

	best := metrics[0]
	since := 0
	for _, m := range metrics {
		if m.EvalLoss == nil || m.Step%2 != 0 || since == 2 {
			continue
		}

		since++
		if best.EvalLoss == nil || *m.EvalLoss < *best.EvalLoss {
			best = m
			since = 0
		}
	}

	if since != 2 || res.BestStep != best.Step || math.Abs(*res.ValidationLoss-*best.EvalLoss) > 1e-4 {
		t.Errorf("best step %d with validation loss %v; the metrics say %d with %v, followed by %d evaluations",
			res.BestStep, *res.ValidationLoss, best.Step, *best.EvalLoss, since)
	}
	if !res.EarlyStopped || res.State == job.Stopped || res.Steps != best.Step+4 {
		t.Errorf("early stopped %v, stopped %v, %d steps; want an early stop at the second evaluation without a lower loss, at step %d",
			res.EarlyStopped, res.State == job.Stopped, res.Steps, best.Step+4)
	}
}
