package infer

import (
	"slices"
	"testing"
)

func TestDeviations(t *testing.T) {
	l := Loss{Sum: 8, Tokens: 4, Batches: []BatchLoss{{Sum: 5, Tokens: 1}, {Sum: 3, Tokens: 3}}}
	if got, want := l.Deviations(), []float64{1.5, -1.5}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
