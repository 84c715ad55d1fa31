package launch

import (
	"bytes"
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

// metricsTimeout is how long the end of a cluster's job waits for a coordinator that does not answer,
// but has steps that no other one has.
const metricsTimeout = 30 * time.Second

// awaitMetrics calls fetch until it returns as many lines as the job has steps, or every coordinator
// has answered, or the timeout has passed.
func awaitMetrics(fetch func() ([]train.Metrics, error), steps uint64, timeout time.Duration) (lines []train.Metrics, err error) {
	for began := time.Now(); ; time.Sleep(timeout / 50) {
		lines, err = fetch()
		switch {
		case errors.Is(err, client.ErrPartial) && uint64(len(lines)) >= steps:
			return lines, nil
		case !errors.Is(err, client.ErrPartial) || time.Since(began) > timeout:
			return lines, err
		}
	}
}

// metricsInterval is how often the metrics of a cluster's job are fetched while it runs.
const metricsInterval = 5 * time.Second

func (w *watcher) fetchMetrics(ctx context.Context, after uint64) ([]train.Metrics, error) {
	return w.client.Metrics(ctx, w.run.Job, after)
}

// saveMetrics writes a cluster's metrics of the job, which has ended, into the run's directory: those that are there
// from earlier submissions, those collected, and the rest.
func (w *watcher) saveMetrics(ctx context.Context, collected *collector) error {
	earlier, err := w.run.Curve()
	if err != nil {
		return err
	}
	steps := w.status.End.Step
	earlier = slices.DeleteFunc(earlier, func(m train.Metrics) bool { return m.Step > steps })
	lines, err := awaitMetrics(func() ([]train.Metrics, error) {
		lines, err := w.fetchMetrics(ctx, 0)
		return mergeLines(lines, slices.Concat(collected.result(), earlier)), err
	}, steps, metricsTimeout)
	if errors.Is(err, client.ErrPartial) {
		w.env.Note("metrics: " + err.Error())
	} else if err != nil {
		return err
	}
	return writeMetrics(w.run.Path(run.MetricsFile), lines)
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
