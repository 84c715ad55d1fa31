package infer_test

import (
	"path/filepath"
	"strings"
	"testing"

	"carillon/export/infertest"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/predict/infer"
)

// A classifier refuses to generate text, whether it is an adapter or a full model.
func TestAClassifierCompletesNothing(t *testing.T) {
	be, base, _ := tiny(t)
	spec := recipe.New(base, job.Dataset{Path: "none.csv"}).Spec()
	spec.TaskType = tasks.SeqCls
	spec.Labels = []string{"dull", "clear", "loud"}

	for _, method := range []string{"lora", "full"} {
		dir := filepath.Join(t.TempDir(), method)
		spec.Method = method
		if err := infertest.Classifier(be, base, dir, spec); err != nil {
			t.Fatal(err)
		}

		var a *infer.Model
		if method == "full" {
			a = open(t, be, dir, "")
		} else {
			a = open(t, be, base, dir)
		}

		_, err := complete(t.Context(), a, []string{"the"}, infer.GenerationConfig{MaxNewTokens: 2})
		if err == nil || !strings.Contains(err.Error(), "task_type seq_cls") {
			t.Errorf("%s: %v", method, err)
		}
	}
}
