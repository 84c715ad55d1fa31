package report

import (
	"cmp"
	"strings"
	"testing"

	"carillon/job"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/run"
)

func TestForgettingWarning(t *testing.T) {
	f := run.Forgetting{
		File:   "data/old.csv",
		Before: metrics.Values{metrics.Loss: 5},
		Drift:  run.Drift{LossChange: &metrics.Estimate{Value: 0.3}},
	}

	for _, tt := range []struct {
		spec job.Spec
		end  string // the end of the warning, or "" for no warning
	}{
		{
			job.Spec{TaskType: tasks.CausalLM, Method: "lora"},
			"set kl_weight: 1, or replay such data during training, or export a merged model with a scale of 0.5",
		},
		{job.Spec{
			Objective: job.Objective{TaskType: tasks.CausalLM, KLWeight: 1},
			Tuning:    job.Tuning{Method: "prefix"},
		}, "skill, raise kl_weight, or replay such data during training"},
		{
			job.Spec{TaskType: tasks.SeqCls, Method: "lora"},
			"on old.csv has grown by 0.3, above watch_limit 0.1; if it must keep that skill, replay such data during training",
		},
		{job.Spec{
			Objective:  job.Objective{TaskType: tasks.CausalLM},
			Tuning:     job.Tuning{Method: "lora"},
			Evaluation: job.Evaluation{WatchLimit: 0.4},
		}, ""},
		{job.Spec{
			Objective: job.Objective{TaskType: tasks.Regression},
			Tuning:    job.Tuning{Method: "lora"},
		}, ""}, // A regression's limit is relative, and its loss has grown by only 6 %.
	} {
		got := ForgettingWarning(tt.spec.Objective, tt.spec.Tuning, cmp.Or(tt.spec.WatchLimit, 0.1), f)
		if !strings.HasSuffix(got, tt.end) || (got == "") != (tt.end == "") {
			t.Errorf("%s with %s: the warning is %q, want the end %q", tt.spec.TaskType, tt.spec.Method, got, tt.end)
		}
	}
}

func TestForgottenNamesTheLossFromQuantizing(t *testing.T) {
	original := &run.Unquantized{Loss: 1, LossChange: metrics.Estimate{Value: 0.2, Low: 0.15, High: 0.25}}
	for end, f := range map[string]run.Forgetting{
		"loss 1.3000 -> 1.2000 (-0.100)":                            {},
		"in 4 bits, so this excludes the loss from quantizing":      {BaseBits: 4, BeforeBits: 4},
		"this includes the loss from quantizing to 8 bits":          {BaseBits: 8},
		"4 bits adds +0.300, so the total change is +0.200 ± 0.050": {BaseBits: 4, BeforeBits: 4, Unquantized: original},
	} {
		f.Before = metrics.Values{metrics.Loss: 1.3}
		f.Drift = run.Drift{Values: metrics.Values{metrics.Loss: 1.2}, LossChange: &metrics.Estimate{Value: -0.1}}
		if got := Forgotten(f); !strings.HasSuffix(got, end) {
			t.Errorf("got %q, want the end %q", got, end)
		}
	}
}
