package launch

import (
	"cmp"
	"context"
	"slices"
	"time"

	"carillon/train"
)

// collector keeps the metrics of a cluster's job while it runs: those that a coordinator has written are
// gone if it loses its disk.
type collector struct {
	fetch func(ctx context.Context, after uint64) ([]train.Metrics, error)
	lines []train.Metrics // by step
	stop  context.CancelFunc
	done  chan struct{}
}

// collect fetches new metrics at an interval, until result is called.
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
		lines, _ := c.fetch(fetchCtx, after) // a later fetch fills in what is missing
		cancel()
		c.lines = mergeLines(c.lines, lines)
	}
}

// result ends the collection, and returns the lines. It may be called again.
func (c *collector) result() []train.Metrics {
	c.stop()
	<-c.done
	return c.lines
}

// mergeLines returns the lines of both lists by step, each step once: from a, if it has it.
func mergeLines(a, b []train.Metrics) []train.Metrics {
	all := slices.Concat(a, b)
	slices.SortStableFunc(all, func(x, y train.Metrics) int { return cmp.Compare(x.Step, y.Step) })
	return slices.CompactFunc(all, func(x, y train.Metrics) bool { return x.Step == y.Step })
}
