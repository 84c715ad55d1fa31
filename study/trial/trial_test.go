package trial

import (
	"strings"
	"testing"

	"carillon/job"
	"carillon/job/recipe"
	"carillon/metrics"
)

func TestVaryKeepsWarmupAndSplit(t *testing.T) {
	recipe, err := Vary(recipe.New("base", job.Dataset{Path: "d.csv"}), "learning_rate=0.5", "seed=7")
	if s := recipe.Spec(); err != nil || s.WarmupRatio != 0.1 || s.Seed != 7 || s.SeedOfSplit() != 42 {
		t.Errorf("got %+v, %v", s, err)
	}
}

func TestLearningCurveVerdict(t *testing.T) {
	for _, tt := range []struct {
		metric              string
		half, whole, margin float64
		want                string
	}{
		{metrics.Accuracy, 0.8, 0.9, 0.03, "More data would probably help: from 50 to 100 examples"},
		{metrics.Accuracy, 0.88, 0.9, 0.03, "It is not clear"},
		{metrics.Accuracy, 0.9, 0.9, 0.003, "More data of this kind would probably not help"},
		{metrics.Loss, 2, 1.8, 0.03, "More data would probably help"},
		{metrics.Loss, 1.8, 2, 0.03, "More data of this kind would probably not help"},
	} {
		at := func(x float64) Score {
			return Score{Value: x, Low: x - tt.margin, High: x + tt.margin}
		}
		c := LearningCurve{
			Metric: tt.metric,
			Points: []Fraction{{0.25, 25, at(0)}, {0.5, 50, at(tt.half)}, {0.9, 90, at(tt.whole)}, {1, 100, at(tt.whole)}},
		}
		if got := c.judge(true); !strings.HasPrefix(got, tt.want) || strings.Contains(got, "folds") {
			t.Errorf("%+v: %s", tt, got)
		}
	}
}

// Three of five folds lack the class that the model misses, and have a macro F1 of 1.
func TestFoldsDoNotHideARareClass(t *testing.T) {
	got := metrics.Named(metrics.MacroF1).OverFolds(metrics.Estimate{Value: 0.49, Low: 0.4, High: 0.6}, []float64{1, 1, 1, 0.65, 0.65})
	if got.Value != 0.49 || got.Low > 0.3 || got.High < 0.7 {
		t.Errorf("got %+v; want the score of all records, and an interval that shows how the folds differ", got)
	}
}
