package job

import (
	"testing"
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
