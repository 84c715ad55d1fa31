package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"carillon/cluster/api"
	"carillon/cluster/wire"
	"carillon/job"
	"carillon/train"
)

// Metrics returns a job's metrics from step after+1 on, sorted by step. Each coordinator has only the steps during
// which it was the leader, so all are asked. If only some answer, Metrics returns their metrics with ErrPartial.
func (c *Client) Metrics(ctx context.Context, id job.ID, after uint64) ([]train.Metrics, error) {
	lines := map[uint64]train.Metrics{}
	var firstErr error // of a request that only some coordinators have answered
	for {
		payload, err := json.Marshal(api.MetricsRequest{Job: id, After: after})
		if err != nil {
			return nil, err
		}

		answers, err := c.control.RequestAll(ctx, wire.Users, api.VerbMetrics, payload)
		if err != nil && len(answers) == 0 {
			return nil, err
		}
		if firstErr == nil {
			firstErr = err
		}

		completeThrough, err := mergeMetrics(lines, answers, after)
		if err != nil {
			return nil, err
		}
		if completeThrough == 0 {
			break
		}
		after = completeThrough
	}

	all := slices.SortedFunc(maps.Values(lines), func(a, b train.Metrics) int { return cmp.Compare(a.Step, b.Step) })
	if firstErr != nil {
		return all, fmt.Errorf("%w: %w", ErrPartial, firstErr)
	}
	return all, nil
}

// ErrPartial is in the chain of Metrics' error if a coordinator does not answer. The
// steps that it wrote may then be missing from the result.
var ErrPartial = errors.New("not every coordinator answers: steps may be missing")

// mergeMetrics adds one page of metrics from each coordinator to lines. The pages begin after afterStep, and may end
// at different steps. It returns the earliest of these ends, from which the next request must continue, or 0 if no
// page contains a new step.
func mergeMetrics(lines map[uint64]train.Metrics, answers [][]byte, afterStep uint64) (completeThrough uint64, err error) {
	for _, a := range answers {
		last := uint64(0)
		for line := range strings.Lines(string(a)) {
			var m train.Metrics
			if err := json.Unmarshal([]byte(line), &m); err != nil {
				return 0, fmt.Errorf("metrics: %w", err)
			}

			// A step that was lost and repeated may have other results, as after an upgrade. The later roster has the valid ones.
			if !m.Roster.Less(lines[m.Step].Roster) {
				lines[m.Step] = m
			}
			last = m.Step
		}

		hasNewSteps := last > afterStep
		endsEarliest := completeThrough == 0 || last < completeThrough
		if hasNewSteps && endsEarliest {
			completeThrough = last
		}
	}

	return completeThrough, nil
}

// LostLogs returns the last log lines of the machines that a job has lost. Unreachable coordinators are skipped.
func (c *Client) LostLogs(ctx context.Context, id job.ID) (all []api.LostLog) {
	// The error is dropped, because Metrics already reports coordinators that do not answer.
	answers, _ := c.control.RequestAll(ctx, wire.Users, api.VerbLostLogs, fmt.Appendf(nil, "%q", id))
	for _, a := range answers {
		var logs []api.LostLog
		if json.Unmarshal(a, &logs) == nil {
			all = append(all, logs...)
		}
	}
	return all
}
