package launch

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"carillon/cluster/client"
	"carillon/train"
)

// At the end of a job, a coordinator may not answer for some seconds. Its steps must not be lost.
func TestTheEndOfAJobWaitsForMetrics(t *testing.T) {
	silent := fmt.Errorf("%w: c3: timeout", client.ErrPartial)
	for name, tt := range map[string]struct {
		lines []int // of each fetch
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
			calls := 0
			lines, err := awaitMetrics(func() ([]train.Metrics, error) {
				calls++
				return make([]train.Metrics, tt.lines[calls-1]), tt.errs[calls-1]
			}, 10, 100*time.Millisecond)
			if calls != tt.calls || !errors.Is(err, tt.err) || len(lines) != tt.lines[calls-1] {
				t.Errorf("%d calls, %d lines, %v", calls, len(lines), err)
			}
		})
	}
	if _, err := awaitMetrics(func() ([]train.Metrics, error) { return nil, silent }, 10, time.Millisecond); !errors.Is(err,
		client.ErrPartial) {
		t.Errorf("after the timeout: %v, want %v", err, client.ErrPartial)
	}
}
