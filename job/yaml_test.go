package job

import (
	"os"
	"reflect"
	"strings"
	"testing"
)

// A recipe that was written is read as the same job.
func TestSpecsAreWrittenAsRecipes(t *testing.T) {
	for file, changes := range map[string]string{
		"../test/tools/demodata/base.yaml": "seed=7 num_epochs=0.5 adam_beta1=0",
		"../recipes/demo.yaml": "seed=7 num_epochs=0.5 lora.r=4 max_steps=30,warmup_steps=0 method=prefix method=feature " +
			"method=full",
	} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for change := range strings.FieldsSeq(changes) {
			want, err := Parse(file, text)
			if err != nil {
				t.Fatal(err)
			}
			for kv := range strings.SplitSeq(change, ",") {
				key, value, _ := strings.Cut(kv, "=")
				if err := want.Set(key, value); err != nil {
					t.Fatal(err)
				}
			}
			written, err := want.YAML()
			if err != nil {
				t.Fatal(err)
			}
			want.Auto.Balance = false // it is written now
			if got, err := Parse(file, written); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("%s with %s: %v\n%+v\nwant\n%+v\n%s", file, change, err, got, want, written)
			}
		}
	}
}

// The advice after a failed run changes only learning_rate in the run's recipe.
func TestHeadLearningRateOfAWrittenRecipeFollowsTheLearningRate(t *testing.T) {
	f := Facts{Width: 384, Examples: 400, Lengths: []int{20}, NewEncoderHead: true}
	written, err := parsed(t, small+"task_type: seq_cls\nlearning_rate: 1e-9").Choose(f).YAML()
	if err != nil {
		t.Fatal(err)
	}
	again := parsed(t, string(written))
	if got := again.Choose(f).HeadLearningRate; got != 1e-8 {
		t.Errorf("the same recipe has the rate %g, want 1e-8", got)
	}
	if err := again.Set("learning_rate", "1e-4"); err != nil {
		t.Fatal(err)
	}
	if got := again.Choose(f).HeadLearningRate; got != 1e-3 {
		t.Errorf("the changed recipe has the rate %g, want 1e-3", got)
	}
}
