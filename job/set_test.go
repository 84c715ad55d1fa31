package job

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

func parsed(t *testing.T, text string) Spec {
	t.Helper()
	s, err := Parse("r.yaml", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestSetIsLikeARecipe(t *testing.T) {
	for _, tt := range []struct{ key, value, recipe string }{
		{"max_steps", "10", "max_steps: 10"},
		{"sequence_len", "48", "sequence_len: 48"}, // length_buckets follows
		{"lora.r", "4", "lora: {r: 4}"},
		{"lora_alpha", "32", "lora: {lora_alpha: 32}"},
		{"lora.target_modules", "c_attn, c_proj", "lora: {target_modules: [c_attn, c_proj]}"},
		{"lora.target_modules", "[c_attn]", "lora: {target_modules: [c_attn]}"},
		{"lora", "{r: 2, lora_alpha: 4}", "lora: {r: 2, lora_alpha: 4}"},
		{"length_buckets", "64,512", "length_buckets: [64, 512]"},
		{"output_dir", "2024", "output_dir: '2024'"},
		{"mixed", "true", "mixed: true"},
		{"learning_rate", "3e-3", "learning_rate: 0.003"},
		{"num_epochs", "0.5", "num_epochs: 0.5"},
		{"store", "", "store: ''"},
		{"bf16", "false", ""},
	} {
		got := parsed(t, small)
		if err := got.Set(tt.key, tt.value); err != nil {
			t.Errorf("Set(%s, %s): %v", tt.key, tt.value, err)
			continue
		}
		if want := parsed(t, small+tt.recipe+"\n"); !reflect.DeepEqual(got, want) {
			t.Errorf("Set(%s, %s) = %+v\nwant %+v", tt.key, tt.value, got, want)
		}
	}
}

func TestSetUnsetsTheExclusiveKey(t *testing.T) {
	s := parsed(t, small+"num_epochs: 3\nwarmup_ratio: 0.1\n")
	for _, kv := range [][2]string{{"max_steps", "30"}, {"warmup_steps", "3"}} {
		if err := s.Set(kv[0], kv[1]); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Validate(); err != nil || s.NumEpochs != 0 || s.WarmupRatio != 0 {
		t.Errorf("num_epochs %v, warmup_ratio %v, %v; want 0, 0, nil", s.NumEpochs, s.WarmupRatio, err)
	}
}

func TestSetToZeroKeepsTheExclusiveKey(t *testing.T) {
	s := parsed(t, small+"max_steps: 30\nwarmup_steps: 3\n")
	want := s
	for _, key := range []string{"num_epochs", "warmup_ratio"} {
		if err := s.Set(key, "0"); err != nil || !reflect.DeepEqual(s, want) {
			t.Errorf("Set(%s, 0): max_steps %d, warmup_steps %d, %v; want 30, 3, nil", key, s.MaxSteps, s.WarmupSteps, err)
		}
	}
}

func TestSetRefuses(t *testing.T) {
	for _, tt := range []struct{ key, value, want string }{
		{"learning_rat", "1", `unknown key "learning_rat"; the nearest key is learning_rate`},
		{"lora.rr", "1", "the nearest key is lora.r"},
		{"num_train_epochs", "3", "write num_epochs: 3"},
		{"max_steps", "abc", `max_steps: found "abc"; expected an integer`},
		{"max_steps", "", `max_steps: found ""; expected an integer`},
		{"datasets", "[{pth: x}]", `unknown key "datasets.pth"`},
		{"datasets", "[", "datasets: not YAML"},
		{"hub", "true", "hub has no effect here"},
	} {
		s := parsed(t, small)
		err := s.Set(tt.key, tt.value)
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("Set(%s, %s): %v; want %s", tt.key, tt.value, err, tt.want)
		}
		if !reflect.DeepEqual(s, parsed(t, small)) {
			t.Errorf("Set(%s, %s) changed the spec", tt.key, tt.value)
		}
	}
}

func TestSetDoesNotChangeCopies(t *testing.T) {
	s := parsed(t, small)
	before := s
	if err := s.Set("lora.r", "2"); err != nil {
		t.Fatal(err)
	}
	if err := s.Set("lora.target_modules", "c_fc"); err != nil {
		t.Fatal(err)
	}
	if before.LoRA.R != 8 || !slices.Equal(before.LoRA.TargetModules, []string{"all-linear"}) {
		t.Errorf("Set changed an earlier copy to %+v", *before.LoRA)
	}
}

func TestSetMethodRemovesTheOldSection(t *testing.T) {
	s := parsed(t, small)
	if err := s.Set("method", "full"); err != nil {
		t.Fatal(err)
	}
	if err := s.Validate(); err != nil || s.LoRA != nil || s.LearningRate != 5e-5 {
		t.Errorf("lora %v, learning_rate %v, %v; want nil, 5e-05, nil", s.LoRA, s.LearningRate, err)
	}
}

func TestWithMethodReplacesTheSection(t *testing.T) {
	s := Spec{Model: Model{BaseModel: "m"}, Tuning: Tuning{Method: "lora", LoRA: &LoRA{R: 4}}}
	got := s.WithMethod(Spec{
		Model:  Model{BaseModel: "other"},
		Tuning: Tuning{Method: "prompt", Prompt: &Prompt{NumVirtualTokens: 5}},
	})
	if got.BaseModel != "m" || got.Method != "prompt" || got.LoRA != nil || got.Prompt.NumVirtualTokens != 5 || s.LoRA == nil {
		t.Errorf("got %+v", got)
	}
}
