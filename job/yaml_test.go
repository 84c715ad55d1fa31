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
