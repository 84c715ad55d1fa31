package recipe

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"carillon/job"
)

// whole returns the job.Spec of a recipe that sets nearly every key.
func whole(t *testing.T) job.Spec {
	t.Helper()
	text, err := os.ReadFile("testdata/whole.yaml")
	if err != nil {
		t.Fatal(err)
	}
	return parsed(t, string(text))
}

// If this fails, saved jobs continue only with an upgrade. A new key must have omitempty and keep the old behavior at its zero
// value, or be outside the identity. If an old key has changed its meaning, raise IdentityFormat and say so in the changelog.
func TestIdentityStaysTheSame(t *testing.T) {
	s := whole(t)
	id := Identity(s, [32]byte{1}, [32]byte{2})
	const want = "92a1ecfca037ecc1d304c74049f5d34ae1773f15106e2b2b25aa6c5a1e58f7ca"
	if got := hex.EncodeToString(id[:]); got != want {
		t.Errorf("identity = %s\nwant       %s", got, want)
	}
}

func TestIdentityIncludesWhatCanChangeTheWeights(t *testing.T) {
	base := whole(t)
	free := map[string]string{
		"nodes": "4", "min_nodes": "1", "max_nodes": "0", "algorithm": "twoshot", "store": "x", "save_steps": "1",
		"metric_for_best_model": "accuracy", "save_minutes": "0", "cpu_threads": "4", "mixed": "false", "save_total_limit": "9",
		"save_dtype": "float16", "logging_steps": "1", "report_to": "none", "output_dir": "x", "base_model": "elsewhere",
		"datasets": "[{path: moved, type: prompt_completion}, {path: less, type: classification, ds_type: tsv, columns: " +
			"[words, kind], input: words, output: kind}]",
		"test_datasets": "[{path: moved}]",
	}

	counts := map[string]string{
		"split_seed": "0", "train_share": "0.5", "num_folds": "2", "fold": "1", "seed": "1", "lanes": "4", "micro_batch_size": "1",
		"sequence_len": "300", "length_buckets": "256", "max_steps": "201",
		"learning_rate": "1e-3", "lr_scheduler": "cosine", "warmup_ratio": "0", "weight_decay": "0", "adam_beta1": "0.9",
		"adam_beta2": "0.9", "adam_epsilon": "1e-8", "max_grad_norm": "1", "compression": "q8", "train_on_inputs": "true",
		"val_set_size": "0", "excess_length_strategy": "drop", "truncation_side": "left", "eval_steps": "0",
		"eval_examples": "0", "method": "full", "lora": "{r: 8}",
		"datasets": "[{path: d.jsonl}]", "test_datasets": "[{path: test.jsonl, type: alpaca}]", "labels": "good,bad",
		"class_weights":        "2,1",
		"chat_template_kwargs": "{enable_thinking: true}",
		"mask_history":         "false", "token_dropout": "0", "mlm_probability": "0.3", "neftune_noise_alpha": "0", "bf16": "false",
		"flash_attention": "false", "load_in_4bit": "false", "gradient_checkpointing": "false", "source_prefix": "",
		"chat_template": "zephyr",
	}

	for _, tt := range []struct {
		changes map[string]string
		counts  bool
	}{{free, false}, {counts, true}} {
		for key, value := range tt.changes {
			s := with(t, must(Load("testdata/whole.yaml")), key+"="+value).Spec()
			if reflect.DeepEqual(s, base) {
				t.Errorf("%s=%s changes nothing", key, value)
			}

			differs := Identity(s, [32]byte{}, [32]byte{}) != Identity(base, [32]byte{}, [32]byte{})
			diff := Differences(base, s)
			if differs != tt.counts || mentions(diff, key) != tt.counts || (len(diff) > 0) != tt.counts {
				t.Errorf("%s=%s: another identity: %v, difference %q; want %v", key, value, differs, diff, tt.counts)
			}
		}
	}

	if Identity(base, [32]byte{1}, [32]byte{}) == Identity(base, [32]byte{}, [32]byte{1}) {
		t.Error("exchanging the hashes of base model and data does not change the identity")
	}
}

// mentions reports whether a difference is about key.
func mentions(diff []string, key string) bool {
	return slices.ContainsFunc(diff, func(d string) bool { return strings.HasPrefix(d, key+" is ") })
}

// max_steps is part of the identity only if the learning rate schedule depends on it.
func TestOnlyAConstantRunCanContinue(t *testing.T) {
	for _, tt := range []struct {
		name, set string
		want      bool
	}{
		{"constant", "lr_scheduler: constant", true},
		{"constant with warmup_steps", "lr_scheduler: constant\nwarmup_steps: 2", true},
		{"constant with the guard", "lr_scheduler: constant\nval_set_size: 5\neval_steps: 3\nmax_loss_increase: 0.1", true},
		{"constant with warmup_ratio", "lr_scheduler: constant\nwarmup_ratio: 0.1", false},
		{"linear", "lr_scheduler: linear", false},
	} {
		r := recipeOf(t, "base_model: b\ndatasets: [{path: d.csv}]\nmethod: lora\nmax_steps: 40\n"+tt.set)
		short := resolved(t, r, facts(64, 100, nil, 0))
		long := short
		long.MaxSteps = 60

		same := Identity(short, [32]byte{}, [32]byte{}) == Identity(long, [32]byte{}, [32]byte{})
		if diff := Differences(short, long); same != tt.want || (len(diff) == 0) != tt.want {
			t.Errorf("%s: the same identity: %t, difference %q; want %t", tt.name, same, diff, tt.want)
		}
	}
}

func TestIdentityDiffNamesAMissingSection(t *testing.T) {
	a := whole(t)
	b := whole(t)
	b.Method = "full"
	b.LoRA = nil

	lora := string(job.Canonical(specFields(a)["lora"]))
	want := []string{"lora is " + lora + " here and not set there", `method is "lora" here and "full" there`}
	if got := Differences(a, b); !slices.Equal(got, want) {
		t.Errorf("a against b: %q, want %q", got, want)
	}

	want = []string{"lora is not set here and " + lora + " there", `method is "full" here and "lora" there`}
	if got := Differences(b, a); !slices.Equal(got, want) {
		t.Errorf("b against a: %q, want %q", got, want)
	}

	b = whole(t)
	a.Int16, b.Int16 = false, true
	want = []string{"int16 is false here and true there"}
	if got := Differences(a, b); !slices.Equal(got, want) {
		t.Errorf("without int16: %q, want %q", got, want)
	}
}

func TestSpecJSON(t *testing.T) {
	s := whole(t)
	got, err := DecodeSpec(s.Encode())
	if err != nil || !reflect.DeepEqual(got, s) {
		t.Errorf("decoded %+v, %v\nwant %+v", got, err, s)
	}

	embedded, err := json.Marshal(struct{ Spec job.Spec }{s})
	if err != nil || !strings.Contains(string(embedded), `"Spec":{"version":3,"base_model":`) {
		t.Errorf("as a field: %s, %v", embedded, err)
	}
}

func TestDecodeSpecRefuses(t *testing.T) {
	good := string(whole(t).Encode())
	for _, tt := range []struct{ text, want string }{
		{"", "EOF"},
		{good[:len(good)/2], "unexpected EOF"},
		{good + good, "data after the JSON object"},
		{strings.Replace(good, `"version":3`, `"version":4`, 1), "version 4; this program reads 3"},
		{strings.Replace(good, `"version":3,`, "", 1), "version 0"},
		{strings.Replace(good, `"lanes"`, `"lames"`, 1), `unknown field "lames"`},
		{strings.Replace(good, `"lanes":16`, `"lanes":"16"`, 1), "lanes"},
		{strings.Replace(good, `"lanes":16`, `"lanes":0`, 1), "spec: lanes: 0; expected"},
	} {
		if _, err := DecodeSpec([]byte(tt.text)); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("DecodeSpec(%.40q...): %v; want %s", tt.text, err, tt.want)
		}
	}
}

func FuzzDecodeSpec(f *testing.F) {
	f.Add([]byte(`{"version":3,"base_model":"b","method":"lora"}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		if s, err := DecodeSpec(text); err == nil {
			Identity(s, [32]byte{}, [32]byte{})
		}
	})
}

// A run cannot be resumed by a version that would compute different results.
func TestRunsOfVersionsWithOtherBitsAreRefused(t *testing.T) {
	spec := job.Spec{Method: "full", Seed: 3}
	base := [32]byte{1}
	data := [32]byte{2}
	check := func(identity string) error {
		return CheckVersion(spec, identity, fmt.Sprintf("%x", base), fmt.Sprintf("%x", data))
	}

	if err := check(fmt.Sprintf("%x", Identity(spec, base, data))); err != nil {
		t.Error(err)
	}

	// An earlier IdentityFormat would have given a different identity.
	if err := check(strings.Repeat("0", 64)); !errors.Is(err, job.ErrOtherVersion) {
		t.Errorf("%v; want a refusal", err)
	}
}
