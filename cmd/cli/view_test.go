package cli

import (
	"testing"
	"time"

	"carillon/allreduce"
	"carillon/cluster/leader"
	"carillon/train"
)

func TestStatusLine(t *testing.T) {
	sums := allreduce.Counters{allreduce.Tokens: 8, allreduce.Examples: 8, allreduce.Loss: 4 << 20}
	at := func(step uint64) leader.Status {
		return leader.Status{
			Steps:     120,
			Record:    &train.Record{StepInfo: train.StepInfo{Step: step, Seconds: 2}, Counters: sums},
			Evaluated: &train.Record{StepInfo: train.StepInfo{Step: 30}, EvalCounters: &sums},
		}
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
