package recipe

import (
	"strings"
	"testing"

	"carillon/job"
)

func TestInt16IsTheDefaultOnlyWhereItWasTested(t *testing.T) {
	const recipe = "base_model: m\nmethod: lora\ndatasets: [{path: d.jsonl}]\n"
	tested := Base{ModelType: "llama", Width: 576}

	for _, tt := range []struct {
		base Base
		set  []string
		want bool
	}{
		{base: tested, want: true},
		{base: tested, set: []string{"method=prefix"}, want: true},
		{base: tested, set: []string{"int16=false"}},
		{base: tested, set: []string{"method=full"}},
		{base: tested, set: []string{"method=feature", "task_type=seq_cls"}},
		{base: tested, set: []string{"load_in_4bit=true"}},
		{base: tested, set: []string{"mixed=true"}, want: true}, // That key may change when a job is resumed.
		{base: Base{ModelType: "qwen3", Width: 768}},
		{base: Base{ModelType: "t5", Width: 1024}}, // T5-11B
		{base: Base{ModelType: "llama", Width: 4096}},
		{base: Base{ModelType: "llama", Width: 64}},
		{base: Base{ModelType: "qwen3", Width: 4096}, set: []string{"int16=true"}, want: true},
	} {
		r := with(t, recipeOf(t, recipe), tt.set...)
		if got := resolved(t, r, Facts{Base: tt.base}).Int16; got != tt.want {
			t.Errorf("%s of width %d with %s: int16 is %v", tt.base.ModelType, tt.base.Width, strings.Join(tt.set, " "), got)
		}
	}

	identity := func(base Base) [32]byte {
		s := resolved(t, recipeOf(t, recipe), Facts{Base: base})
		return Identity(s, [32]byte{}, [32]byte{})
	}
	if identity(tested) == identity(Base{ModelType: "qwen3", Width: tested.Width}) {
		t.Error("int16 is not part of the identity")
	}

	parent := resolved(t, recipeOf(t, recipe), Facts{Base: tested})
	if resolved(t, with(t, recipeOf(t, recipe), "load_in_4bit=true"), Facts{Base: tested, Parent: Parent{Spec: &parent}}).Int16 {
		t.Error("a fork with quantized weights has int16")
	}

	// A job and its forks keep the precision with which it began, whatever the default has become.
	for _, began := range []Base{tested, {ModelType: "qwen3"}} {
		r := recipeOf(t, recipe)
		first := resolved(t, r, Facts{Base: began})
		now := Base{ModelType: "llama", Width: 576}
		if first.Int16 {
			now.ModelType = "qwen3"
		}

		for kind, s := range map[string]job.Spec{
			"resumed job": resolved(t, r, Facts{Base: now, Saved: &first}),
			"fork":        resolved(t, r, Facts{Base: now, Parent: Parent{Spec: &first}}),
		} {
			if s.Int16 != first.Int16 {
				t.Errorf("the %s of a job with int16 %v has %v", kind, first.Int16, s.Int16)
			}
		}
	}
}

func TestAForkInFloat32KeepsItsValidationLoss(t *testing.T) {
	if !KeepsValidationLoss([]Change{{Key: "int16"}}) {
		t.Error("a change of int16 counts as one of the validation loss")
	}
}

// A stopped job of an earlier release has q8, which its forks must keep.
func TestForksAndSavedRecipesKeepTheCompression(t *testing.T) {
	r := recipeOf(t, "base_model: m\ndatasets: [{path: d}]\nmethod: lora\n")
	s := resolved(t, r, Facts{})
	s.Compression = "q8"

	saved, _ := r.Complete(s)
	if got := resolved(t, saved, Facts{}).Compression; got != "q8" {
		t.Errorf("the saved recipe gives %s, want q8", got)
	}
	if got := resolved(t, r, Facts{Parent: Parent{Spec: &s}}).Compression; got != "q8" {
		t.Errorf("a fork has %s, want q8", got)
	}
}
