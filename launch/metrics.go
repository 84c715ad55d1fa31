package launch

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"carillon/cluster/client"
	"carillon/cluster/history"
	"carillon/internal/durable"
	"carillon/internal/timeouts"
	"carillon/job"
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

// followAndCollect follows a cluster's job, and reports its metrics as they come. It returns those that it has seen.
func (mon *monitor) followAndCollect(ctx context.Context) ([]train.Metrics, error) {
	mon.startReporting(ctx)

	collector := collect(context.WithoutCancel(ctx), metricsInterval, mon.fetchAndReport)
	err := mon.follow(ctx)
	collected := collector.finish()
	if err != nil {
		// The last metrics may explain the failure, so send them to the experiment trackers, such as MLflow.
		if mon.status.State == job.Failed {
			_, _ = mon.fetchAndReport(ctx, 0)
		}
		return collected, err
	}

	// If the job was submitted earlier and this process only attached to it, our own clock missed its start. Take the
	// run time from the cluster, and leave the time to the first step unknown.
	if mon.attached {
		mon.startTime = time.Now().Add(-time.Duration(mon.status.RunTime * float64(time.Second)))
		mon.run.FirstStep = 0
	}
	return collected, nil
}

// withEarlierMetrics adds the lines that the run's file has from before the job was resumed.
func (mon *monitor) withEarlierMetrics(lines []train.Metrics) ([]train.Metrics, error) {
	earlier, err := mon.run.Curve()
	return mon.upToEnd(mergeLines(lines, earlier)), err
}

// upToEnd drops the lines after the step at which the job has ended. Those steps were lost.
func (mon *monitor) upToEnd(lines []train.Metrics) []train.Metrics {
	return slices.DeleteFunc(lines, func(m train.Metrics) bool { return m.Step > mon.status.End.Step })
}

// saveMetrics writes the per-step metrics of a permanent cluster's job, which has ended, to the run's directory. It merges three
// sources: the file from before the job was resumed, the metrics collected while it ran, and a final fetch.
func (mon *monitor) saveMetrics(ctx context.Context, collected []train.Metrics) error {
	known, err := mon.withEarlierMetrics(collected)
	if err != nil {
		return err
	}

	fetchAll := func() ([]train.Metrics, error) {
		lines, err := mon.fetchMetrics(ctx, 0)
		return mergeLines(lines, known), err
	}

	lines, err := awaitMetrics(fetchAll, mon.status.End.Step, metricsTimeout)
	if errors.Is(err, client.ErrPartial) {
		mon.env.Note("metrics: " + err.Error())
	} else if err != nil {
		return err
	}
	return writeMetrics(mon.run.Path(run.MetricsFile), lines)
}

// saveMetricsWithHistory is saveMetrics for a temporary cluster. A silent coordinator will not come back, so it is not waited for.
// The steps that are missing then come from the job's history in the store. The export warns if some still are.
func (mon *monitor) saveMetricsWithHistory(ctx context.Context, collected []train.Metrics) error {
	fetching, cancel := context.WithTimeout(ctx, timeouts.Suspect)
	defer cancel()

	var last []train.Metrics
	if mon.status.Leader.ID != "" {
		last, _ = mon.fetchMetrics(fetching, 0)
	}

	lines, err := mon.withEarlierMetrics(mergeLines(last, collected))
	if err != nil {
		return err
	}

	if uint64(len(lines)) < mon.status.End.Step {
		stored, err := history.Metrics(ctx, mon.store, mon.run.Job, mon.run.Identity)
		if err != nil {
			return fmt.Errorf("read the job's metrics from the store: %w", err)
		}
		lines = mon.upToEnd(mergeLines(lines, stored))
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

// saveMetricsOfFailure saves the metrics of a failed job, because its curve may explain the failure, and a fork continues it.
func (mon *monitor) saveMetricsOfFailure(ctx context.Context, save func(context.Context, []train.Metrics) error, known []train.Metrics) {
	if err := save(context.WithoutCancel(ctx), known); err != nil {
		mon.warn("the job's metrics are not saved: " + err.Error())
	}
}
