package run

import (
	"strings"
	"testing"

	"carillon/metrics"
)

func TestLessLikelyChosenAnswersGetAWarning(t *testing.T) {
	scores := func(x float64) *metrics.Scores { return &metrics.Scores{Values: metrics.Values{metrics.ChosenLogP: x}} }
	for last, want := range map[float64]int{-20: 0, -30: 0, -50: 1} {
		c := make(Curve, 20)
		for i := range c {
			c[i].Objective = map[string]float64{metrics.ChosenLogP: []float64{-30, last}[i/10]}
		}

		bySteps := Record{}.ObjectiveWarnings(c)
		byScores := Record{BaseScores: scores(-30), Scores: scores(last)}.ObjectiveWarnings(nil)
		if len(bySteps) != want || len(byScores) != want {
			t.Errorf("from -30 to %v: %q and %q, want %d each", last, bySteps, byScores, want)
		}
	}
}

func TestOnlyAFallingRewardGetsAWarning(t *testing.T) {
	for rewards, falls := range map[[2]float64]bool{{1, 1}: false, {0, 1}: false, {-2, -1}: false, {1, 0.1}: true, {-1, -3}: true} {
		c := make(Curve, 80)
		for i := range c {
			c[i].Step = uint64(i + 1)
			c[i].Loss = -rewards[i/40]
			c[i].Objective = map[string]float64{metrics.MeanReward: rewards[i/40]}
		}

		got := strings.Join(Health{}.Of(c, 80), "")
		if strings.Contains(got, "the reward has fallen") != falls || strings.Contains(got, "loss") || c.HasRisen() != falls {
			t.Errorf("%v: %q, worse: %v", rewards, got, c.HasRisen())
		}
	}
}
