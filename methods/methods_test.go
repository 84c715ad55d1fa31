package methods

import (
	"slices"
	"strings"
	"testing"

	"carillon/job"
)

// Every method in job.Methods has a constructor here, and vice versa.
func TestEveryMethodHasARow(t *testing.T) {
	for name := range constructors {
		if !slices.Contains(job.MethodNames(), name) {
			t.Errorf("method %s has no row in job.Methods", name)
		}
	}

	for _, name := range job.MethodNames() {
		if constructors[name] == nil {
			t.Errorf("no file registers method %s, which has a row in job.Methods", name)
		}
	}
}

// Package job checks single settings. These errors need the expressions or the data.
func TestBadSpecsAreRefused(t *testing.T) {
	lora := func(l job.LoRA) Settings {
		l.R = 8
		l.LoraAlpha = 16
		if l.TargetModules == nil {
			l.TargetModules = []string{"c_attn"}
		}
		return Settings{Method: "lora", LoRA: &l}
	}

	for _, tt := range []struct {
		spec Settings
		want string // substring of the error; "" for no error
	}{
		{Settings{Method: "full"}, ""},
		{Settings{Method: "lore"}, `"lore"`},
		{Settings{Method: "lora"}, "lora: missing"},
		{lora(job.LoRA{}), ""},
		{lora(job.LoRA{RankPattern: map[string]int{"c_(": 1}}), "lora.rank_pattern"},
		{lora(job.LoRA{TargetModules: []string{"h.(0"}}), "lora.target_modules"},
		{lora(job.LoRA{TargetModules: []string{"c_attn", "h.*"}}), `"h.*" is a regular expression in a list`},
		{lora(job.LoRA{TargetModules: []string{"h.*"}, LayersToTransform: []int{1}}), "lora.layers_to_transform"},
		{Settings{
			Tuning: job.Tuning{Method: "prompt", Prompt: &job.Prompt{NumVirtualTokens: 3, PromptTuningInit: "class_labels"}},
		}, "no labels"},
	} {
		_, err := New(tt.spec)
		if (err == nil) != (tt.want == "") || (err != nil && !strings.Contains(err.Error(), tt.want)) {
			t.Errorf("%+v: error %v, want one with %q", tt.spec, err, tt.want)
		}
	}
}
