package recipe

import (
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"

	"carillon/job"
)

// with returns a recipe with some changes.
func with(t *testing.T, r Recipe, changes ...string) Recipe {
	t.Helper()
	r, err := r.With(changes...)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func jsonOf(t *testing.T, r Recipe) string {
	t.Helper()
	text, err := json.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// Keys with automatic defaults must still be unset after a recipe was sent as JSON.
func TestRecipeKeepsKeysUnsetInJSON(t *testing.T) {
	r, err := Parse("mine.yaml", []byte(small+"lora_r: 4\nwarmup_ratio: 0\n"))
	if err != nil {
		t.Fatal(err)
	}

	const want = `{"base_model":"demo/base","datasets":[{"path":"d.jsonl"}],"lora":{"r":4},"method":"lora","warmup_ratio":0}`
	if got := jsonOf(t, r); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}

	whole, err := Load("testdata/whole.yaml")
	if err != nil {
		t.Fatal(err)
	}

	made := New("b", job.Dataset{Path: "data/mails.csv.gz"})
	for _, r := range []Recipe{
		r, whole, made, with(t, r, "method=prefix"), with(t, whole, "num_epochs=2"), with(t, made, "lora={r: 2}"),
		with(t, made, "learning_rate=1e-4"),
	} {
		decoded := Recipe{Name: r.Name}
		err := json.Unmarshal([]byte(jsonOf(t, r)), &decoded)
		if err != nil || decoded.Name != r.Name || !reflect.DeepEqual(decoded.Spec(), r.Spec()) {
			t.Errorf("%s, %v:\ngot  %+v\nwant %+v", jsonOf(t, r), err, decoded.Spec(), r.Spec())
		}
	}
}

func TestWithChangesACopy(t *testing.T) {
	r := with(t, New("b", job.Dataset{Path: "d.csv"}), "lora.r=4", "max_steps=7")
	before := jsonOf(t, r)
	if s := with(t, r, "lora.r=16", "lanes=2").Spec(); s.LoRA.R != 16 || s.Lanes != 2 {
		t.Errorf("r is %d, lanes %d; want 16 and 2", s.LoRA.R, s.Lanes)
	}

	const want = `{"base_model":"b","datasets":[{"path":"d.csv"}],"method":"full","num_epochs":2}`
	if got := jsonOf(t, with(t, r, "method=full", "num_epochs=2")); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}

	if after := jsonOf(t, r); after != before {
		t.Errorf("the recipe was %s, and is %s", before, after)
	}
}

func TestWithRefuses(t *testing.T) {
	for change, want := range map[string]string{
		"lanes": "lanes: expected key=value", "lane=2": "the nearest key is lanes", "lanes=many": "expected an integer",
	} {
		_, err := Recipe{}.With(change)
		if _, ok := errors.AsType[*job.InputError](err); !ok || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: err = %v; want an job.InputError with %q", change, err, want)
		}
	}
}

func TestZeroRecipeIsEmpty(t *testing.T) {
	var r Recipe
	if got := jsonOf(t, r); got != "{}" || r.Spec().Seed != 42 {
		t.Errorf("%s with seed %d; want no keys, and the defaults", got, r.Spec().Seed)
	}
	if err := r.Validate(); err == nil || !strings.Contains(err.Error(), "missing") {
		t.Errorf("err = %v; want one that names a missing key", err)
	}

	r.Name = "my-job"
	r = with(t, r, "base_model=b", "datasets=[{path: d.csv}]", "method=lora")
	if err := r.Validate(); err != nil || r.Name != "my-job" {
		t.Errorf("%q: %v", r.Name, err)
	}
}
