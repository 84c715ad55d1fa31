package cli

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"carillon/run"
	"carillon/train"
)

func TestStatusLine_Race(t *testing.T) {
	at := func(step uint64) run.Status {
		m := train.Metrics{Step: step, Loss: 0.5, TokensPerSecond: 4}
		return run.Status{Steps: 120, Step: &m, ValidationLoss: new(0.5), Unit: "examples"}
	}

	for terminal, want := range map[bool]string{false: "", true: "████░░░░░░ "} {
		want += "step 50/120  loss 0.5000  validation 0.5000  2m20s left  4 examples/s"
		v := view{terminal: terminal}
		now := time.Now()
		v.statusLine(at(40), now)
		if got := v.statusLine(at(50), now.Add(20*time.Second)); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// A pipe gets repeated status lines for a long activity, and none for a short one.
func TestAPipeIsNotSilentForLong_Race(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		v := newView(&out)
		saving := run.Status{Steps: 9, Nodes: []string{"n1 reading the checkpoint: 40 %"}}
		for _, e := range []run.Event{saving, saving, run.Progress{What: "exporting", Done: 1, Total: 2}} {
			v.show(run.Progress{What: "short"})
			v.show(e)
			time.Sleep(quietTime + time.Second)
		}

		v.show(run.Progress{What: "last"})
		v.end()
		time.Sleep(2 * quietTime)
		if want := strings.Repeat("n1 reading the checkpoint: 40 %\n", 2) + "exporting: 1 of 2\n"; out.String() != want {
			t.Errorf("got %q, want %q", out.String(), want)
		}
	})
}

func TestAPipeGetsEachEvaluationOnce_Race(t *testing.T) {
	var out strings.Builder
	v := newView(&out)
	defer v.end()

	for step := uint64(1); step <= 3; step++ {
		v.show(run.Status{
			Steps:              3,
			Step:               &train.Metrics{StepInfo: train.StepInfo{Step: step}},
			ValidationLoss:     new(0.25),
			ValidationAccuracy: new(0.75),
			ValidationStep:     1,
			Nodes:              []string{"compiling"},
			Activities:         []string{"compiling"},
		})
	}

	got := out.String()
	if strings.Count(got, "0.2500") != 1 || !strings.Contains(got, "\nvalidation loss 0.2500, accuracy 0.7500 after step 1\nstep 2/3") ||
		strings.Contains(got, "compiling") {
		t.Error(got)
	}
}
