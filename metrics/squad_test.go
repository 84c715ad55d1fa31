package metrics

import (
	"math"
	"testing"
)

func TestQuestionsAreScoredAsInSQuAD(t *testing.T) {
	for _, tt := range []struct {
		answer     string
		references []string
		exact, f1  float64
	}{
		{"Paris", []string{"in central Paris", "paris."}, 1, 1},
		{"the central square", []string{"in central Paris", "Paris"}, 0, 0.4},
		{"", []string{""}, 1, 1},
		{"The", []string{""}, 1, 1},
		{"Paris", []string{""}, 0, 0},
		{"", []string{".", "Paris"}, 0, 0},
		{"12", []string{"1/2"}, 1, 1},
		{"1914-18", []string{"1914–18"}, 0, 0},
		{"北京", []string{"北京市。"}, 0, 0.8},
	} {
		got := OfQuestions([]string{tt.answer}, [][]string{tt.references})
		if got[ExactMatch] != tt.exact || math.Abs(got[TokenF1]-tt.f1) > 1e-12 {
			t.Errorf("%+v: %v", tt, got)
		}
	}
}
