package launch

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"testing"
	"time"

	"carillon/cluster/client"
	"carillon/internal/testtool"
	"carillon/train"
)

// At the end of a job, a coordinator may not answer for some seconds. Its steps must not be lost.
func TestTheEndOfAJobWaitsForMetrics(t *testing.T) {
	silent := fmt.Errorf("%w: c3: timeout", client.ErrPartial)
	for name, tt := range map[string]struct {
		lines []int // the number of lines that each fetch returns
		errs  []error
		calls int
		err   error
	}{
		"all answer":                     {[]int{9}, []error{nil}, 1, nil},
		"one answers later":              {[]int{0, 4, 10}, []error{silent, silent, nil}, 3, nil},
		"the silent one has nothing new": {[]int{10}, []error{silent}, 1, nil},
		"nobody knows the job":           {[]int{0}, []error{errors.ErrUnsupported}, 1, errors.ErrUnsupported},
	} {
		t.Run(name, func(t *testing.T) {
			testtool.Bubble(t, func(t *testing.T) {
				calls := 0
				lines, err := awaitMetrics(func() ([]train.Metrics, error) {
					calls++
					return make([]train.Metrics, tt.lines[calls-1]), tt.errs[calls-1]
				}, 10, metricsTimeout)
				if calls != tt.calls || !errors.Is(err, tt.err) || len(lines) != tt.lines[calls-1] {
					t.Errorf("%d calls, %d lines, %v", calls, len(lines), err)
				}
			})
		})
	}

	neverAnswers := func() ([]train.Metrics, error) { return nil, silent }
	if _, err := awaitMetrics(neverAnswers, 10, time.Millisecond); !errors.Is(err, client.ErrPartial) {
		t.Errorf("after the timeout: %v, want %v", err, client.ErrPartial)
	}
}

func stepLines(steps ...uint64) (all []train.Metrics) {
	for _, step := range steps {
		all = append(all, train.Metrics{Step: step})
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
	if got := c.finish(); !reflect.DeepEqual(got, stepLines(1, 2, 3, 4)) || !reflect.DeepEqual(after, []uint64{0, 2, 3, 3}) {
		t.Errorf("%v, asked for the steps after %v", got, after)
	}
}
