package report

import (
	"strings"
	"testing"

	"carillon/job"
	"carillon/metrics"
	"carillon/run"
)

func TestForgettingWarning(t *testing.T) {
	f := run.Forgetting{
		File: "data/old.csv", Before: metrics.Values{metrics.Loss: 5}, Drift: run.Drift{LossChange: &metrics.Estimate{Value: 0.3}},
	}
	for _, tt := range []struct {
		spec job.Spec
		end  string // "": no warning
	}{
		{
			job.Spec{TaskType: job.CausalLM, Method: "lora"},
			"set kl_weight: 1, or replay such data during training, or merge with a scale of 0.5",
		},
		{job.Spec{TaskType: job.CausalLM, Method: "prefix", KLWeight: 1}, "skill, raise kl_weight, or replay such data during training"},
		{
			job.Spec{TaskType: job.SeqCls, Method: "lora"},
			"on old.csv has grown by 0.3, above watch_limit 0.1; if it must keep that skill, replay such data during training",
		},
		{job.Spec{TaskType: job.CausalLM, Method: "lora", WatchLimit: 0.4}, ""},
		{job.Spec{TaskType: job.Regression, Method: "lora"}, ""}, // 6 % of the error before
	} {
		if got := ForgettingWarning(tt.spec, f); !strings.HasSuffix(got, tt.end) || (got == "") != (tt.end == "") {
			t.Errorf("%s with %s: the warning is %q, want the end %q", tt.spec.TaskType, tt.spec.Method, got, tt.end)
		}
	}
}
