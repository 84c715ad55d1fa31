package cli

import (
	"testing"
	"time"

	"carillon/run"
	"carillon/train"
)

func TestStatusLine(t *testing.T) {
	at := func(step uint64) run.Status {
		m := train.Metrics{StepInfo: train.StepInfo{Step: step}, Loss: 0.5, TokensPerSecond: 4}
		return run.Status{Steps: 120, Step: &m, HeldOutLoss: new(0.5), Unit: "examples"}
	}
	for terminal, want := range map[bool]string{false: "", true: "████░░░░░░ "} {
		want += "step 50/120  loss 0.5000  held-out 0.5000  2m20s left  4 examples/s"
		v, now := view{terminal: terminal}, time.Now()
		v.statusLine(at(40), now)
		if got := v.statusLine(at(50), now.Add(20*time.Second)); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
