package recipe

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"carillon/job"
)

func recipeOf(t *testing.T, text string) Recipe {
	t.Helper()
	r, err := Parse("r.yaml", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func parsed(t *testing.T, text string) job.Spec {
	t.Helper()
	return recipeOf(t, text).Spec()
}

func resolved(t *testing.T, r Recipe, f Facts) job.Spec {
	t.Helper()
	s, _, err := Resolve(r, f)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// resumed returns the spec of a job that is resumed after it began with the facts.
func resumed(t *testing.T, r Recipe, f Facts) job.Spec {
	t.Helper()
	return resolved(t, r, Facts{Saved: new(resolved(t, r, f))})
}

func TestAChangeIsLikeARecipe(t *testing.T) {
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
		{"lanes", "null", ""},
		{"bf16", "false", "bf16: false"},
		{"load_in_8bit", "false", ""},
	} {
		got := with(t, recipeOf(t, small), tt.key+"="+tt.value).Spec()
		if want := parsed(t, small+tt.recipe+"\n"); !reflect.DeepEqual(got, want) {
			t.Errorf("%s=%s gives %+v\nwant %+v", tt.key, tt.value, got, want)
		}
	}
}

func TestAChangeReplacesTheKeysThatItExcludes(t *testing.T) {
	r := recipeOf(t, small+"num_epochs: 3\nwarmup_ratio: 0.1\nlora: {r: 4, use_dora: false}")
	r = with(t, r, "max_steps=30", "warmup_steps=3", "method=full")

	s := r.Spec()
	if err := r.Validate(); err != nil || s.NumEpochs != 0 || s.WarmupRatio != 0 || s.LoRA != nil || s.LearningRate != 5e-5 {
		t.Errorf("%v; %s", err, s.Encode())
	}

	want := []string{
		"method: full replaces the recipe's lora.r: 4",
		"max_steps: 30 replaces the recipe's num_epochs: 3",
		"warmup_steps: 3 replaces the recipe's warmup_ratio: 0.1",
	}
	if got := r.Notes(); !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestChangesThatExcludeEachOtherAreRefused(t *testing.T) {
	for _, pair := range [][2]string{{"max_steps=30", "num_epochs=2"}, {"lora.r=4", "method=full"}} {
		for _, changes := range [][]string{{pair[0], pair[1]}, {pair[1], pair[0]}} {
			err := with(t, recipeOf(t, small), changes...).Validate()
			if err == nil || !strings.Contains(err.Error(), "one of the two") {
				t.Errorf("%q: error %v; want a conflict", changes, err)
			}
		}
	}
}

func TestZeroKeepsTheExcludedKey(t *testing.T) {
	r := recipeOf(t, small+"max_steps: 30\nwarmup_steps: 3\n")
	if s := with(t, r, "num_epochs=0", "warmup_ratio=0").Spec(); !reflect.DeepEqual(s, r.Spec()) {
		t.Errorf("max_steps %d, warmup_steps %d; want 30 and 3", s.MaxSteps, s.WarmupSteps)
	}
}

// A learning rate that happens to be a method's default is still the user's.
func TestAWrittenLearningRateSurvivesAnotherMethod(t *testing.T) {
	full := recipeOf(t, strings.Replace(small, "lora", "full", 1)+"learning_rate: 5e-5")
	for _, r := range []Recipe{with(t, full, "method=lora"), with(t, recipeOf(t, small), "learning_rate=5e-5", "method=adapter")} {
		if got := resolved(t, r, facts(768, 240, []int{20}, 60)).LearningRate; got != 5e-5 {
			t.Errorf("%s has the rate %g, want 5e-5", jsonOf(t, r), got)
		}
	}
}

func TestBadChanges(t *testing.T) {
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
		r, err := recipeOf(t, small).With("seed=1", tt.key+"="+tt.value)
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s=%s: %v; want %s", tt.key, tt.value, err, tt.want)
		}
		if r.Has("seed") {
			t.Errorf("%s=%s: the recipe is changed in part", tt.key, tt.value)
		}
	}
}

// An error must not blame the file for a value that was changed.
func TestErrorsOfChangedKeysHaveNoLine(t *testing.T) {
	err := with(t, recipeOf(t, small+"lanes: 2\nmin_nodes: 3\nmax_nodes: 3"), "lanes=0", "min_nodes=4").Validate()
	text := fmt.Sprint(err)
	if !strings.HasPrefix(text, "lanes: 0;") || !strings.Contains(text, "\nr.yaml:6: max_nodes: 3 is below") {
		t.Error(err)
	}
}

func TestAChangeReachesIntoDatasets(t *testing.T) {
	before := with(t, New("b", job.Dataset{}), "datasets=[{path: a.csv, limit: 3}, {path: b.csv}]")
	got := with(t, before, "datasets.input=x,y", "datasets.1.output=z", "datasets[0].limit=").Spec().Datasets
	a, b := got[0], got[1]
	bothHaveInput := slices.Equal(a.Input, []string{"x", "y"}) && len(b.Input) == 2
	if !bothHaveInput || a.Output != "" || b.Output != "z" || a.Limit != 0 {
		t.Errorf("got %q and %q", a.Lines(), b.Lines())
	}

	if old := before.Spec().Datasets[0]; old.Input != nil || old.Limit != 3 {
		t.Errorf("the first recipe has changed: %q", old.Lines())
	}

	for change, want := range map[string]string{
		"datasets.2.output=z":       "datasets has 2 datasets",
		"test_datasets.output=z":    "test_datasets has 0 datasets",
		"datasets.outpt=z":          "the nearest key is datasets.output",
		"datasets.split=train+test": "expected one name",
		"datasets.template=Q: {a":   "has a single {",
		"datasets.template={{a}}":   "has no column",
	} {
		r, err := before.With(change)
		if err == nil {
			err = r.Validate()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want %q", change, err, want)
		}
	}
}

// The command line applies its other flags in a second call.
func TestALaterChangeDoesNotSettleAConflict(t *testing.T) {
	r := with(t, with(t, recipeOf(t, small), "batch_size=16", "lanes=2", "micro_batch_size=2"), "output_dir=out")
	if err := r.Validate(); err == nil || !strings.Contains(err.Error(), "leave one of the three out") {
		t.Errorf("error %v after the notes %q; want a conflict", err, r.Notes())
	}
}

func TestNullRemovesAKeyOrASection(t *testing.T) {
	r := recipeOf(t, small+"source_prefix: a\nlr_scheduler: linear\nlora: {r: 4, use_dora: true}")
	if got := with(t, r, "source_prefix=null", "lr_scheduler=null", "lora=null"); jsonOf(t, got) != jsonOf(t, recipeOf(t, small)) {
		t.Error(jsonOf(t, got))
	}
}

func TestPendingChangesMayCompleteARecipe(t *testing.T) {
	const incomplete = "datasets: [{path: d.jsonl}]\nlora: {r: 4}\n"

	if _, err := Parse("r.yaml", []byte(incomplete), "base_model=b", "method=lora"); err != nil {
		t.Error(err)
	}

	if _, err := Parse("r.yaml", []byte(incomplete), "method=lora", "lora.rr=4"); err != nil {
		t.Errorf("%v hides the mistake in a change", err)
	}

	_, err := Parse("r.yaml", []byte(incomplete), "method=lora")
	if err == nil || !strings.Contains(err.Error(), "base_model: missing") || strings.Contains(err.Error(), "method") {
		t.Errorf("%v; want only that base_model is missing", err)
	}
}

func TestNumbersMayHaveUnderscores(t *testing.T) {
	if steps := recipeOf(t, small+"max_steps: 500_000\n").Spec().MaxSteps; steps != 500_000 {
		t.Errorf("%d steps, want 500000", steps)
	}
}
