package training

import (
	"math"
	"path/filepath"
	"strings"
	"testing"

	"carillon"
	"carillon/export"
	"carillon/internal/testtool"
	"carillon/job/tasks"
	"carillon/metrics"
)

// encoder is the config.json of a model whose head has a bias.
const encoder = `{"model_type": "distilbert", "architectures": ["DistilBertForMaskedLM"], "vocab_size": 260, "dim": 16, "n_layers": 1,
"n_heads": 2, "hidden_dim": 16, "max_position_embeddings": 64, "initializer_range": 0.3}`

// inUnit returns a regression whose targets are offset + unit × a number from 0 to 6.
func inUnit(config string, unit, offset float64) task {
	return task{name: tasks.Regression, config: config, record: func(i int, text string) map[string]any {
		return map[string]any{"text": text, "label": offset + unit*(float64(i%2*4+i%3)+1.0/3)}
	}}
}

func trained(t *testing.T, recipe carillon.Recipe) *carillon.Run {
	return must(carillon.Train(testtool.Context(t), env, must(carillon.NewPlan(t.Context(), env, recipe)), carillon.TrainOptions{}))
}

// checkSameR2 compares the R2 of exported results, which eval computes without knowing any scale.
func checkSameR2(t *testing.T, what string, got, want *carillon.Run) {
	t.Helper()
	if a, b := got.Scores.Values[metrics.R2], want.Scores.Values[metrics.R2]; !(math.Abs(a-b) < 0.005) {
		t.Errorf("%s: R2 is %v, want %v", what, a, b)
	}
}

func TestTheUnitOfARegressionDoesNotMatter(t *testing.T) {
	testtool.Long(t)
	for _, tt := range []struct {
		name, config, method string
		unit, offset         float64
	}{
		{"lora", encoder, "lora", 1e4, 3e5}, {"ridge", gpt2, "feature", 1e-9, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			train := func(k task) *carillon.Run {
				return trained(t, k.recipe(t, k.file(t, 100, 12, ""), "method="+tt.method))
			}

			r := train(inUnit(tt.config, tt.unit, tt.offset))
			checkSameR2(t, "in another unit", r, train(inUnit(tt.config, 1, 0)))
			checkNodesAgree(t, r)
		})
	}
}

// A job that learns next to nothing ends with the predictions that it starts from.
func TestARegressionContinuesInItsUnit(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	k := inUnit(encoder, 1e4, 3e5)
	recipe := k.recipe(t, k.file(t, 100, 12, ""), "lr_scheduler=constant")
	first := trained(t, recipe)

	merged := filepath.Join(t.TempDir(), "merged")
	must(export.MergeScaled(merged, recipe.Spec().BaseModel, first.Export, 1, export.MergeOptions{}))
	for _, from := range [][]string{{"init_from=" + first.Export}, {"base_model=" + merged, "method=full", "save_dtype=float16"}} {
		still := must(recipe.With(append(from, "learning_rate=1e-9", "max_steps=1", "output_dir="+filepath.Join(t.TempDir(), "run"))...))
		checkSameR2(t, from[0], trained(t, still), first)
	}

	stars := inUnit(encoder, 1, 0)
	for _, from := range [][]string{{"init_from=" + first.Export, "base_model=" + recipe.Spec().BaseModel}, {"base_model=" + merged}} {
		p := must(carillon.NewPlan(t.Context(), env, stars.recipe(t, stars.file(t, 20, 12, ""), from...)))
		if !strings.Contains(p.Init.Note+p.Base.HeadNote, "unit") {
			t.Errorf("%s: the head is kept for another unit: %q, %q", from[0], p.Init.Note, p.Base.HeadNote)
		}
	}

	short := must(recipe.With("max_steps=2", "output_dir="+filepath.Join(t.TempDir(), "run")))
	trained(t, short)
	longer := must(carillon.Resume(t.Context(), env, must(short.With("max_steps=4")), nil))
	resumed := must(carillon.Train(testtool.Context(t), env, longer, carillon.TrainOptions{}))
	if resumed.AdapterSHA256 != first.AdapterSHA256 {
		t.Errorf("resumed, the adapter is %s; want %s", resumed.AdapterSHA256, first.AdapterSHA256)
	}
}
