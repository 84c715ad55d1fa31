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
	"carillon/internal/cluster/wire"
	"carillon/job"
	"carillon/train"
)

// Metrics returns a job's metrics after a step, in order.
func (c *Client) Metrics(ctx context.Context, id job.ID, after uint64) ([]train.Metrics, error) {
	lines := map[uint64]train.Metrics{}
	var partial error
	for more := true; more; {
		payload, err := json.Marshal(api.MetricsRequest{Job: id, After: after})
		if err != nil {
			return nil, err
		}

		answers, err := c.control.RequestAll(ctx, wire.Users, api.VerbMetrics, payload)
		if err != nil && len(answers) == 0 {
			return nil, err
		}
		partial = cmp.Or(partial, err)

		if more, err = mergeMetrics(lines, answers, &after); err != nil {
			return nil, err
		}
	}

	all := slices.SortedFunc(maps.Values(lines), func(a, b train.Metrics) int { return cmp.Compare(a.Step, b.Step) })
	if partial != nil {
		partial = fmt.Errorf("%w: %w", ErrPartial, partial)
	}
	return all, partial
}

// ErrPartial is in the chain of Metrics' error if a coordinator does not answer. The
// steps that it wrote may then be missing from the result.
var ErrPartial = errors.New("not every coordinator answers: steps may be missing")

// mergeMetrics adds the answers of several coordinators to lines. It sets after to the step up
// to which all answers are complete, and reports whether there may be more.
func mergeMetrics(lines map[uint64]train.Metrics, answers [][]byte, after *uint64) (more bool, err error) {
	reached := uint64(0)
	for _, a := range answers {
		last := uint64(0)
		for line := range strings.Lines(string(a)) {
			var m train.Metrics
			if err := json.Unmarshal([]byte(line), &m); err != nil {
				return false, fmt.Errorf("metrics: %w", err)
			}
			lines[m.Step] = m
			last = m.Step
		}

		if last > *after && (reached == 0 || last < reached) {
			reached = last // This coordinator may have more lines after that step.
		}
	}

	more = reached > *after
	*after = max(*after, reached)
	return more, nil
}

// LostLogs returns the last lines of a job's lost machines, from the coordinators that answer.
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
