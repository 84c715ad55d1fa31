package launch

import (
	"context"
	"errors"
	"reflect"
	"testing"
	"time"

	"carillon/internal/testing/testtool"
	"carillon/train"
)

func stepLines(steps ...uint64) (all []train.Metrics) {
	for _, step := range steps {
		all = append(all, train.Metrics{StepInfo: train.StepInfo{Step: step}})
	}
	return all
}

// What was fetched before a coordinator lost its disk is still there at the end.
func TestMetricsAreCollectedDuringAJob(t *testing.T) {
	answers := [][]train.Metrics{stepLines(1, 2), stepLines(3), nil, stepLines(2, 4)}
	var after []uint64
	enough := make(chan struct{})
	c := collect(t.Context(), time.Millisecond, func(_ context.Context, last uint64) ([]train.Metrics, error) {
		if len(after) == len(answers) {
			return nil, nil
		}
		after = append(after, last)
		if len(after) == len(answers) {
			close(enough)
		}
		return answers[len(after)-1], errors.New("one coordinator does not answer")
	})
	testtool.Receive(t, enough)
	if got := c.result(); !reflect.DeepEqual(got, stepLines(1, 2, 3, 4)) || !reflect.DeepEqual(after, []uint64{0, 2, 3, 3}) {
		t.Errorf("%v, asked for the steps after %v", got, after)
	}
}
