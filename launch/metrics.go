package launch

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"carillon/cluster/client"
	"carillon/internal/durable"
	"carillon/run"
	"carillon/train"
)

// metricsTimeout limits the wait, at the end of a cluster's job, for an unreachable coordinator that may hold the
// metrics of the missing steps.
const metricsTimeout = 30 * time.Second

// awaitMetrics retries fetch while some coordinators are unreachable (client.ErrPartial). It stops early if the
// metrics of all steps have arrived anyway, and gives up after the timeout.
func awaitMetrics(fetch func() ([]train.Metrics, error), steps uint64, timeout time.Duration) (lines []train.Metrics, err error) {
	began := time.Now()
	for {
		lines, err = fetch()
		switch {
		case !errors.Is(err, client.ErrPartial):
			return lines, err
		case uint64(len(lines)) >= steps:
			return lines, nil
		case time.Since(began) > timeout:
			return lines, err
		}

		time.Sleep(timeout / 50)
	}
}

// metricsInterval is how often the metrics of a cluster's job are fetched while it runs.
const metricsInterval = 5 * time.Second

func (mon *monitor) fetchMetrics(ctx context.Context, after uint64) ([]train.Metrics, error) {
	return mon.client.Metrics(ctx, mon.run.Job, after)
}

// saveMetrics writes the per-step metrics of a cluster's job, which has ended, to the run's directory. It merges three
// sources: the file from before the job was resumed, the metrics collected while it ran, and a final fetch.
func (mon *monitor) saveMetrics(ctx context.Context, collected *collector) error {
	earlier, err := mon.run.Curve()
	if err != nil {
		return err
	}

	steps := mon.status.End.Step
	earlier = slices.DeleteFunc(earlier, func(m train.Metrics) bool { return m.Step > steps })
	fetchAll := func() ([]train.Metrics, error) {
		lines, err := mon.fetchMetrics(ctx, 0)
		return mergeLines(lines, slices.Concat(collected.finish(), earlier)), err
	}

	lines, err := awaitMetrics(fetchAll, steps, metricsTimeout)
	if errors.Is(err, client.ErrPartial) {
		mon.env.Note("metrics: " + err.Error())
	} else if err != nil {
		return err
	}
	return writeMetrics(mon.run.Path(run.MetricsFile), lines)
}

func writeMetrics(path string, lines []train.Metrics) error {
	var text bytes.Buffer
	for _, l := range lines {
		if err := json.NewEncoder(&text).Encode(l); err != nil {
			return err
		}
	}
	return durable.WriteFile(path, text.Bytes(), 0o644)
}

// collector keeps a copy of the metrics of a cluster's job while the job runs. Fetching them only at the end would
// miss the steps that were stored by a coordinator that has since lost its disk.
type collector struct {
	fetch func(ctx context.Context, after uint64) ([]train.Metrics, error)
	lines []train.Metrics // sorted by step
	stop  context.CancelFunc
	done  chan struct{}
}

// collect starts a goroutine that fetches new metrics at an interval. Call collector.finish to stop it.
func collect(
	ctx context.Context, interval time.Duration, fetch func(ctx context.Context, after uint64) ([]train.Metrics, error),
) *collector {
	c := &collector{fetch: fetch, done: make(chan struct{})}
	ctx, c.stop = context.WithCancel(ctx)
	go c.run(ctx, interval)
	return c
}

func (c *collector) run(ctx context.Context, interval time.Duration) {
	defer close(c.done)
	tick := time.NewTicker(interval)
	defer tick.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}

		after := uint64(0)
		if n := len(c.lines); n > 0 {
			after = c.lines[n-1].Step
		}

		fetchCtx, cancel := context.WithTimeout(ctx, interval)
		lines, _ := c.fetch(fetchCtx, after) // A later fetch fills in what is missing.
		cancel()
		c.lines = mergeLines(c.lines, lines)
	}
}

// finish stops the collector, and returns the metrics that it has fetched. It may be called more than once.
func (c *collector) finish() []train.Metrics {
	c.stop()
	<-c.done
	return c.lines
}

// mergeLines returns the lines of both lists, sorted by step. If both have a step, the line from a is kept.
func mergeLines(a, b []train.Metrics) []train.Metrics {
	all := slices.Concat(a, b)
	slices.SortStableFunc(all, func(x, y train.Metrics) int { return cmp.Compare(x.Step, y.Step) })
	return slices.CompactFunc(all, func(x, y train.Metrics) bool { return x.Step == y.Step })
}
