package report

import (
	"testing"

	"carillon/job"
	"carillon/metrics"
)

func TestOnlyAnUnknownTaskHasThePlainWording(t *testing.T) {
	for _, task := range job.Tasks() {
		if _, isPlain := wordingOf(metrics.Scores{Task: task}).(lossWording); isPlain {
			t.Errorf("%s has no wording", task)
		}
	}
	got := Headline(metrics.Scores{Task: "future", Examples: 3, Values: metrics.Values{metrics.Loss: 1}})
	if expected := "validation loss 1.0000 (3 examples)"; got != expected {
		t.Errorf("%q; expected %q", got, expected)
	}
}
