package launch

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"carillon/cluster/coordinator"
	"carillon/cluster/leader"
	"carillon/cluster/wire"
	"carillon/internal/durable"
	"carillon/job"
)

// metricsTimeout is how long the end of a cluster's job waits for a coordinator that does not answer,
// but has steps that no other one has.
const metricsTimeout = 30 * time.Second

// awaitMetrics calls fetch until it returns as many lines as the job has steps, or every coordinator
// has answered, at the most for the timeout.
func awaitMetrics(fetch func() ([]leader.Metrics, error), steps uint64, timeout time.Duration) (lines []leader.Metrics, err error) {
	for began := time.Now(); ; time.Sleep(timeout / 50) {
		lines, err = fetch()
		switch {
		case errors.Is(err, ErrPartial) && uint64(len(lines)) >= steps:
			return lines, nil
		case !errors.Is(err, ErrPartial) || time.Since(began) > timeout:
			return lines, err
		}
	}
}

// metricsInterval is how often the metrics of a cluster's job are fetched while it runs.
const metricsInterval = 5 * time.Second

// collectMetrics collects a cluster's metrics of the job. It returns nil for a local job, whose
// coordinators write them into the output directory.
func (r *run) collectMetrics(ctx context.Context, c *wire.Control) *collector {
	if r.fleet != nil {
		return nil
	}
	return collect(ctx, metricsInterval, func(ctx context.Context, after uint64) ([]leader.Metrics, error) {
		return FetchMetrics(ctx, c, r.Job, after)
	})
}

// saveMetrics writes a cluster's metrics of the job, which has ended after so many steps, into the
// output directory: those that are there from earlier submissions, those collected, and the rest.
func (r *run) saveMetrics(ctx context.Context, c *wire.Control, steps uint64, collected *collector) error {
	if collected == nil {
		return nil
	}
	earlier, err := leader.ReadMetrics(filepath.Join(r.dir, MetricsFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	earlier = slices.DeleteFunc(earlier, func(m leader.Metrics) bool { return m.Step > steps })
	lines, err := awaitMetrics(func() ([]leader.Metrics, error) {
		lines, err := FetchMetrics(ctx, c, r.Job, 0)
		return mergeLines(lines, slices.Concat(collected.result(), earlier)), err
	}, steps, metricsTimeout)
	if errors.Is(err, ErrPartial) {
		r.View.Note("metrics: " + err.Error())
	} else if err != nil {
		return err
	}
	var text []byte
	for _, l := range lines {
		b, err := json.Marshal(l)
		if err != nil {
			return err
		}
		text = append(append(text, b...), '\n')
	}
	return durable.WriteFile(filepath.Join(r.dir, MetricsFile), text, 0o644)
}

// FetchMetrics collects a job's metrics after a step from all coordinators: each has the
// lines that it wrote as the leader.
func FetchMetrics(ctx context.Context, c *wire.Control, id job.ID, after uint64) ([]leader.Metrics, error) {
	lines := map[uint64]leader.Metrics{}
	var partial error
	for more := true; more; {
		payload, err := json.Marshal(leader.MetricsRequest{Job: id, After: after})
		if err != nil {
			return nil, err
		}
		answers, err := c.RequestAll(ctx, wire.Users, coordinator.VerbMetrics, payload)
		if err != nil && len(answers) == 0 {
			return nil, err
		}
		partial = cmp.Or(partial, err)
		if more, err = mergeMetrics(lines, answers, &after); err != nil {
			return nil, err
		}
	}
	all := make([]leader.Metrics, 0, len(lines))
	for _, m := range lines {
		all = append(all, m)
	}
	slices.SortFunc(all, func(a, b leader.Metrics) int { return cmp.Compare(a.Step, b.Step) })
	if partial != nil {
		partial = fmt.Errorf("%w: %w", ErrPartial, partial)
	}
	return all, partial
}

// ErrPartial is in the chain of FetchMetrics' error if a coordinator does not answer. The
// steps that it wrote may then be missing from the result.
var ErrPartial = errors.New("not every coordinator answers: steps may be missing")

// mergeMetrics adds the answers of several coordinators to lines. It sets after to the step up
// to which all answers are complete, and reports whether there may be more.
func mergeMetrics(lines map[uint64]leader.Metrics, answers [][]byte, after *uint64) (more bool, err error) {
	reached := uint64(0)
	for _, a := range answers {
		last := uint64(0)
		for line := range strings.Lines(string(a)) {
			var m leader.Metrics
			if err := json.Unmarshal([]byte(line), &m); err != nil {
				return false, fmt.Errorf("metrics: %w", err)
			}
			lines[m.Step], last = m, m.Step
		}
		if last > *after && (reached == 0 || last < reached) {
			reached = last // this coordinator may have more lines right after it
		}
	}
	more = reached > *after
	*after = max(*after, reached)
	return more, nil
}
