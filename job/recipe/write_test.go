package recipe

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"carillon/job"
	"carillon/job/tasks"
)

// The advice after a failed run changes only learning_rate in the run's recipe.
func TestHeadLearningRateOfASavedRecipeFollowsTheLearningRate(t *testing.T) {
	f := factsFor(tasks.SeqCls)
	r := recipeOf(t, small+"learning_rate: 1e-9")
	saved := recipeOf(t, string(savedText(r, resolved(t, r, f))))

	if got := resolved(t, saved, f).HeadLearningRate; got != 1e-8 {
		t.Errorf("the same recipe has the rate %g, want 1e-8", got)
	}
	if got := resolved(t, with(t, saved, "learning_rate=1e-4"), f).HeadLearningRate; got != 1e-3 {
		t.Errorf("the changed recipe has the rate %g, want 1e-3", got)
	}
}

// Labels and templates may look like numbers or like YAML.
func TestTextSurvivesInASavedRecipe(t *testing.T) {
	texts := []string{"0", "1e3", "true", "null", "no", "~", " a ", "a: b", "#", "- x\n\n", "\t{{ x }}\r\n", "2024-07-26",
		"🔔\u2028\x7f\u0085"}

	r := recipeOf(t, small)
	f := factsFor(tasks.MultiLabel)
	f.Data.Labels = texts

	if got := parsed(t, string(savedText(r, resolved(t, r, f)))).Labels; !slices.Equal(got, texts) {
		t.Errorf("got  %q\nwant %q", got, texts)
	}
}

// savedText returns the recipe that a run would save.
func savedText(r Recipe, s job.Spec) []byte {
	all, _ := r.Complete(s)
	return must(all.YAML())
}

// A value that was chosen automatically must not become an explicit setting of the next job.
func TestASavedRecipeFollowsChanges(t *testing.T) {
	f := factsFor(tasks.SeqCls)
	r := recipeOf(t, small+"max_steps: 2")
	saved := recipeOf(t, string(savedText(r, resolved(t, r, f))))

	for _, change := range []string{"balance=none", "labels=rare,common", "max_steps=100"} {
		got := resolved(t, with(t, saved, change), f)
		want := resolved(t, with(t, r, change), f)
		if diff := Differences(got, want); diff != nil {
			t.Errorf("%s: %q", change, diff)
		}
	}

	notes := fmt.Sprint(with(t, saved, "method=full").Notes())
	if !strings.Contains(notes, "stays, although the recipe has it for method lora") {
		t.Errorf("another method keeps the learning rate, with the notes %s", notes)
	}
}
