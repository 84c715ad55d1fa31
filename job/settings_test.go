package job

import (
	"math"
	"os"
	"strings"
	"testing"
)

func TestBadSettingsAreRefused(t *testing.T) {
	lora := func(change func(*LoRA)) Spec {
		l := LoRA{R: 8, LoraAlpha: 16, LoraDropout: 0.05, TargetModules: []string{"c_attn"}}
		change(&l)
		return Spec{Tuning: Tuning{Method: "lora", LoRA: &l}}
	}
	bottleneck := func(b Bottleneck) Spec {
		b.Architecture = "seq_bn"
		return Spec{Tuning: Tuning{Method: "adapter", Bottleneck: &b}}
	}
	prompt := func(p Prompt) Spec { return Spec{Tuning: Tuning{Method: "prompt", Prompt: &p}} }
	prefix := func(p Prefix) Spec { return Spec{Tuning: Tuning{Method: "prefix", Prefix: &p}} }
	packed := prompt(Prompt{NumVirtualTokens: 3})
	packed.SamplePacking = true
	for _, tt := range []struct {
		spec Spec
		want string // the beginning of the error; "" for none
	}{
		{Spec{Tuning: Tuning{Method: "full"}}, ""},
		{Spec{Tuning: Tuning{Method: "lora"}}, "lora: missing"},
		{lora(func(l *LoRA) {}), ""},
		{lora(func(l *LoRA) { l.R = 0 }), "lora.r: 0"},
		{lora(func(l *LoRA) { l.LoraAlpha = math.NaN() }), "lora.lora_alpha: NaN"},
		{lora(func(l *LoRA) { l.LoraDropout = 1 }), "lora.lora_dropout: 1"},
		{lora(func(l *LoRA) { l.TargetModules = nil }), "lora.target_modules: "},
		{lora(func(l *LoRA) { l.Bias = "some" }), "lora.bias: "},
		{lora(func(l *LoRA) { l.InitLoraWeights = "pissa" }), "lora.init_lora_weights: "},
		{lora(func(l *LoRA) { l.LoraplusLRRatio = -1 }), "lora.loraplus_lr_ratio: -1"},
		{lora(func(l *LoRA) { l.RankPattern = map[string]int{"c_fc": 0} }), "lora.rank_pattern: c_fc: 0"},
		{lora(func(l *LoRA) { l.AlphaPattern = map[string]float64{"c_fc": -1} }), "lora.alpha_pattern: c_fc: -1"},
		{prompt(Prompt{}), "prompt.num_virtual_tokens: 0"},
		{prompt(Prompt{NumVirtualTokens: 3}), ""},
		{prompt(Prompt{NumVirtualTokens: 3, PromptTuningInit: "text"}), "prompt.prompt_tuning_init_text: missing"},
		{packed, "sample_packing: true with method prompt"},
		{prefix(Prefix{}), "prefix.num_virtual_tokens: 0"},
		{prefix(Prefix{NumVirtualTokens: 3, PrefixProjection: true, PrefixInitText: "x"}), "prefix.prefix_init: "},
		{prefix(Prefix{NumVirtualTokens: 3, PrefixInit: "text"}), "prefix.prefix_init_text: missing"},
		{bottleneck(Bottleneck{BottleneckSize: 8}), ""},
		{bottleneck(Bottleneck{ReductionFactor: -1}), "bottleneck.reduction_factor: -1"},
		{bottleneck(Bottleneck{ReductionFactors: map[string]float64{"first": 2}}), "bottleneck.reduction_factors: first: 2"},
		{bottleneck(Bottleneck{Scaling: -1}), "bottleneck.scaling: -1"},
		{bottleneck(Bottleneck{LearnScaling: "gate"}), "bottleneck.learn_scaling: "},
		{bottleneck(Bottleneck{NonLinearity: "gelu_new"}), ""}, // AdapterHub's
		{bottleneck(Bottleneck{NonLinearity: "swash"}), `bottleneck.non_linearity: "swash" is unknown; expected relu, swish, gelu or tanh`},
		{bottleneck(Bottleneck{InitWeights: "zero"}), "bottleneck.init_weights: "},
		{bottleneck(Bottleneck{OriginalLNAfter: new(bool)}), "bottleneck.original_ln_after: false"},
	} {
		err := tt.spec.CheckSettings()
		if tt.want == "" && err != nil || tt.want != "" && (err == nil || !strings.HasPrefix(err.Error(), tt.want)) {
			t.Errorf("%+v: error %v, want one that begins with %q", tt.spec, err, tt.want)
		}
	}
}

// A new method needs a row in Methods, and nothing else in this package if it has no settings.
func TestEveryMethodIsValidWithItsDefaults(t *testing.T) {
	for _, m := range Methods {
		s, err := Parse("r.yaml", []byte(strings.Replace(small, "lora", m.Name, 1)))
		if err != nil || s.LearningRate != m.LearningRate || m.Use == "" {
			t.Errorf("method %s: learning rate %v, use %q, error %v", m.Name, s.LearningRate, m.Use, err)
		}
	}
}

// docs/reference/recipe.md is made from Methods; the files of an adapter must be described by hand.
func TestFormatPageDescribesEveryAdapter(t *testing.T) {
	page, err := os.ReadFile("../docs/reference/formats.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range Methods {
		if !m.fullModel && !strings.Contains(string(page), "| "+m.Name+" |") && !strings.Contains(string(page), "`"+m.Name+"`") {
			t.Errorf("docs/reference/formats.md does not say what method %s saves", m.Name)
		}
	}
}
