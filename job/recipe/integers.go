package recipe

import (
	"slices"

	"carillon/job"
)

// int16ModelTypes are the families in which three seeds on real data have shown no loss with int16 (test/quality/DEFAULTS.md).
var int16ModelTypes = []string{"bert", "llama", "t5"}

// These bound the hidden sizes for which that evidence counts. A wider model may have larger outliers, which cost the other values of
// their block precision, and its integers take gigabytes. A narrower one spends little of its time in matmuls.
const (
	minInt16Width = 256
	maxInt16Width = 768
)

// integerKeys follow the keys of the method and the task, on which their defaults depend.
func integerKeys() []key {
	return []key{
		{
			name:    "int16",
			doc:     "[true for the models with which it was tested](backends.md#integers-on-a-cpu)",
			reason:  "faster on a CPU, and as good with such a model",
			choose:  chooseInt16,
			unsaved: true, // The saved recipe may be rerun with another method or model.
			check: func(r *resolver) string {
				return when(r.spec.Int16 && !trainsThroughFloats(r.spec),
					"true, but this job trains through no frozen float32 weights; "+
						"it cannot be combined with method full, a classifier of method feature, load_in_4bit or load_in_8bit")
			},
			remote: anyValue,
		},
	}
}

// chooseInt16 returns the default of int16. It is not announced with the other settings, because only a CPU uses it.
func chooseInt16(r *resolver) (value any, reason string) {
	if !trainsThroughFloats(r.spec) {
		return nil, ""
	}
	if parent := r.facts.Parent.Spec; parent != nil {
		return parent.Int16, ""
	}

	base := r.facts.Base
	isTested := slices.Contains(int16ModelTypes, base.ModelType) && base.Width >= minInt16Width && base.Width <= maxInt16Width
	if !isTested {
		return nil, ""
	}
	return true, ""
}

// trainsThroughFloats reports whether a job's training steps multiply by frozen weights that are stored in float32.
func trainsThroughFloats(s job.Spec) bool {
	return s.Method != "full" && !s.IsFitted() && s.BaseBits() == 0
}
