package recipe

import (
	"math"
	"os"
	"strings"
	"testing"

	"carillon/job"
)

func TestBadSettingsAreRefused(t *testing.T) {
	lora := func(change func(*job.LoRA)) job.Spec {
		l := job.LoRA{R: 8, LoraAlpha: 16, LoraDropout: 0.05, TargetModules: []string{"c_attn"}}
		change(&l)
		return job.Spec{Method: "lora", LoRA: &l}
	}
	bottleneck := func(b job.Bottleneck) job.Spec {
		b.Architecture = "seq_bn"
		return job.Spec{Method: "adapter", Bottleneck: &b}
	}
	prompt := func(p job.Prompt) job.Spec { return job.Spec{Method: "prompt", Prompt: &p} }
	prefix := func(p job.Prefix) job.Spec { return job.Spec{Method: "prefix", Prefix: &p} }

	for _, tt := range []struct {
		spec job.Spec
		want string // the beginning of the error; "" for none
	}{
		{job.Spec{Method: "full"}, ""},
		{job.Spec{Method: "lora"}, "lora: missing"},
		{lora(func(l *job.LoRA) {}), ""},
		{lora(func(l *job.LoRA) { l.R = 0 }), "lora.r: 0"},
		{lora(func(l *job.LoRA) { l.LoraAlpha = math.NaN() }), "lora.lora_alpha: NaN"},
		{lora(func(l *job.LoRA) { l.LoraDropout = 1 }), "lora.lora_dropout: 1"},
		{lora(func(l *job.LoRA) { l.TargetModules = nil }), "lora.target_modules: "},
		{lora(func(l *job.LoRA) { l.Bias = "some" }), "lora.bias: "},
		{lora(func(l *job.LoRA) { l.InitLoraWeights = "pissa" }), "lora.init_lora_weights: "},
		{lora(func(l *job.LoRA) { l.LoraplusLRRatio = -1 }), "lora.loraplus_lr_ratio: -1"},
		{lora(func(l *job.LoRA) { l.RankPattern = map[string]int{"c_fc": 0} }), "lora.rank_pattern: c_fc: 0"},
		{lora(func(l *job.LoRA) { l.AlphaPattern = map[string]float64{"c_fc": -1} }), "lora.alpha_pattern: c_fc: -1"},
		{prompt(job.Prompt{}), "prompt.num_virtual_tokens: 0"},
		{prompt(job.Prompt{NumVirtualTokens: 3}), ""},
		{prompt(job.Prompt{NumVirtualTokens: 3, PromptTuningInit: "text"}), "prompt.prompt_tuning_init_text: missing"},
		{prefix(job.Prefix{}), "prefix.num_virtual_tokens: 0"},
		{prefix(job.Prefix{NumVirtualTokens: 3, PrefixProjection: true, PrefixInitText: "x"}), "prefix.prefix_init: "},
		{prefix(job.Prefix{NumVirtualTokens: 3, PrefixInit: "text"}), "prefix.prefix_init_text: missing"},
		{bottleneck(job.Bottleneck{BottleneckSize: 8}), ""},
		{bottleneck(job.Bottleneck{ReductionFactor: -1}), "bottleneck.reduction_factor: -1"},
		{bottleneck(job.Bottleneck{ReductionFactors: map[string]float64{"first": 2}}), "bottleneck.reduction_factors: first: 2"},
		{bottleneck(job.Bottleneck{Scaling: -1}), "bottleneck.scaling: -1"},
		{bottleneck(job.Bottleneck{LearnScaling: "gate"}), "bottleneck.learn_scaling: "},
		{bottleneck(job.Bottleneck{NonLinearity: "gelu_new"}), ""}, // AdapterHub's
		{bottleneck(job.Bottleneck{NonLinearity: "swash"}),
			`bottleneck.non_linearity: "swash" is unknown; expected relu, swish, gelu or tanh`},
		{bottleneck(job.Bottleneck{InitWeights: "zero"}), "bottleneck.init_weights: "},
	} {
		err := CheckMethod(tt.spec.Tuning)
		isExpected := err == nil
		if tt.want != "" {
			isExpected = err != nil && strings.HasPrefix(err.Error(), tt.want)
		}
		if !isExpected {
			t.Errorf("%+v: error %v, want one that begins with %q", tt.spec, err, tt.want)
		}
	}
}

// A new method needs a row in job.Methods, and nothing else in this package if it has no settings.
func TestEveryMethodIsValidWithItsDefaults(t *testing.T) {
	for _, m := range job.Methods {
		s, err := parseSpec("r.yaml", []byte(strings.Replace(small, "lora", m.Name, 1)))
		if err != nil || s.LearningRate != m.LearningRate || m.Use == "" {
			t.Errorf("method %s: learning rate %v, use %q, error %v", m.Name, s.LearningRate, m.Use, err)
		}
	}
}

// docs/reference/recipe.md is made from job.Methods; the files of an adapter must be described by hand.
func TestFormatPageDescribesEveryAdapter(t *testing.T) {
	page, err := os.ReadFile("../../run/FORMAT.md")
	if err != nil {
		t.Fatal(err)
	}

	for _, m := range job.Methods {
		if !m.FullModel && !strings.Contains(string(page), "| "+m.Name+" |") && !strings.Contains(string(page), "`"+m.Name+"`") {
			t.Errorf("run/FORMAT.md does not say what method %s saves", m.Name)
		}
	}
}
