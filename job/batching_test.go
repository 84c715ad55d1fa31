package job

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestTotalSteps(t *testing.T) {
	for _, tt := range []struct {
		spec     Spec
		examples int
		want     uint64
	}{
		{Spec{MaxSteps: 7, Lanes: 8, MicroBatchSize: 2}, 3, 7},
		{Spec{NumEpochs: 1, Lanes: 8, MicroBatchSize: 2}, 160, 10},
		{Spec{NumEpochs: 1, Lanes: 8, MicroBatchSize: 2}, 161, 11},
		{Spec{NumEpochs: 3, Lanes: 8, MicroBatchSize: 2}, 5, 1}, // a batch may span several epochs
		{Spec{NumEpochs: 0.5, Lanes: 4, MicroBatchSize: 1}, 9, 2},
		{Spec{NumEpochs: 0.001, Lanes: 4, MicroBatchSize: 1}, 9, 1},
		{Spec{NumEpochs: 1, Lanes: 4, MicroBatchSize: 1}, 0, 0},
	} {
		if got := tt.spec.TotalSteps(tt.examples); got != tt.want {
			t.Errorf("max_steps %d, num_epochs %v, %d lanes x %d, %d examples: %d steps, want %d",
				tt.spec.MaxSteps, tt.spec.NumEpochs, tt.spec.Lanes, tt.spec.MicroBatchSize, tt.examples, got, tt.want)
		}
	}
}

func TestBalancedLanesStayWithinTheirBound(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		lanes := rapid.IntRange(1, 9).Draw(t, "lanes")
		each := rapid.IntRange(1, 5).Draw(t, "examples for each")
		lengths := rapid.SliceOfN(rapid.IntRange(1, 100), 1, lanes*each).Draw(t, "lengths")
		slices.Sort(lengths)
		slices.Reverse(lengths)

		tokens := make([]int, lanes)
		for i, lane := range BalanceLanes(lengths, lanes) {
			tokens[lane] += lengths[i]
		}

		isDescending := slices.IsSortedFunc(tokens, func(a, b int) int { return b - a })
		if !isDescending || tokens[0] > each*lengths[0] || tokens[0]-tokens[lanes-1] > lengths[0] {
			t.Errorf("the lanes have %v tokens", tokens)
		}
	})
}
