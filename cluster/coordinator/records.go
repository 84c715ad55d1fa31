package coordinator

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/wire"
	"carillon/job"
	"carillon/train"
)

// records are the reported steps on their way to metrics.jsonl.
type records struct {
	written   uint64                  // the file is complete through this step
	pending   map[uint64]train.Record // records of later steps
	gapSince  time.Time               // since when the next record is missing; zero: it is not
	last      *train.Record           // of the highest step
	evaluated *train.Record           // of the highest step with an evaluation
	digests   map[uint64]digestReport // of the last keptDigests steps
}

// digestReport is the first digest that was reported for a step.
type digestReport struct {
	digest string
	node   job.NodeID
}

const (
	// keptDigests is the number of steps for which digests are compared.
	keptDigests = 1024
	// gapTimeout is how long to wait for a missing record. It is lost if the only nodes
	// that had done the step died before they reported it.
	gapTimeout = 2 * time.Second
)

func newRecords() records {
	return records{pending: map[uint64]train.Record{}, digests: map[uint64]digestReport{}}
}

// addHeartbeat adds what a heartbeat reports. It returns the fault if two nodes have
// different digests for the same step.
func (r *records) addHeartbeat(hb wire.Heartbeat) (fault string) {
	for _, rec := range hb.Records {
		if rec.Step > r.written {
			if _, ok := r.pending[rec.Step]; !ok {
				r.pending[rec.Step] = rec
			}
		}
		if r.last == nil || rec.Step > r.last.Step {
			r.last = &rec
		}
		if rec.EvalCounters != nil && (r.evaluated == nil || rec.Step > r.evaluated.Step) {
			r.evaluated = &rec
		}
		if a := r.compareDigest(hb.ID, rec.Step, rec.Digest); a != "" {
			return a
		}
	}
	if hb.Step > 0 && hb.Ready {
		return r.compareDigest(hb.ID, hb.Step, hb.Digest)
	}
	return ""
}

func (r *records) compareDigest(id job.NodeID, step uint64, digest string) (fault string) {
	first, ok := r.digests[step]
	switch {
	case !ok:
		r.digests[step] = digestReport{digest, id}
		delete(r.digests, step-keptDigests)
	case first.digest != digest:
		return fmt.Sprintf("step %d has digest %.16s on %s and %.16s on %s: one of the two machines computes or stores wrong values", step, first.digest, first.node, digest, id)
	}
	return ""
}

// next returns the records to write now: those that follow the file's last step.
func (r *records) next(now time.Time) (out []train.Record) {
	at := r.written + 1
	if !r.gapSince.IsZero() && now.Sub(r.gapSince) >= gapTimeout && len(r.pending) > 0 {
		at = slices.Min(slices.Collect(maps.Keys(r.pending))) // skip the lost records
	}
	for ; ; at++ {
		rec, ok := r.pending[at]
		if !ok {
			break
		}
		out = append(out, rec)
	}
	switch {
	case len(out) > 0 || len(r.pending) == 0:
		r.gapSince = time.Time{}
	case r.gapSince.IsZero():
		r.gapSince = now
	}
	return out
}

// markWritten records that the file is complete through step.
func (r *records) markWritten(step uint64) {
	r.written = max(r.written, step)
	for s := range r.pending {
		if s <= r.written {
			delete(r.pending, s)
		}
	}
}

// eval returns the evaluation after a step if it is in the newest record, else nil.
func (r *records) eval(step uint64) *checkpoint.Eval {
	if rec := r.last; rec != nil && rec.Step == step && rec.EvalCounters != nil {
		return &checkpoint.Eval{Step: step, Counters: *rec.EvalCounters}
	}
	return nil
}

// metricsLoop writes the steps of the current job to its metrics.jsonl until ctx ends. A lock
// or a disk may hold that up, so it has its own goroutine.
func (c *Coordinator) metricsLoop(ctx context.Context, l *leaderState) {
	t := time.NewTicker(tickInterval)
	defer t.Stop()
	for ctx.Err() == nil {
		c.mu.Lock()
		id := l.job
		c.mu.Unlock()
		if id != "" {
			c.writeMetrics(ctx, l, id)
		}
		select {
		case <-ctx.Done():
		case <-l.metricsCh:
		case <-t.C:
		}
	}
}

// writeMetrics writes a job's metrics.jsonl until ctx ends or another job is the current one.
func (c *Coordinator) writeMetrics(ctx context.Context, l *leaderState, id job.ID) {
	path := c.metricsPath(id)
	file, err := openMetricsLog(path)
	if err != nil {
		c.noteMetrics(l, id, path, 0, err)
		return
	}
	defer file.close()
	c.noteMetrics(l, id, path, file.step, nil)
	t := time.NewTicker(tickInterval)
	defer t.Stop()
	for l.leadsJob(c, id) && c.metricsPath(id) == path {
		if due := c.dueRecords(l, id, path, file.step); len(due) > 0 {
			written, err := file.append(due)
			c.noteMetrics(l, id, path, written, err)
		}
		select {
		case <-ctx.Done():
			return
		case <-l.metricsCh:
		case <-t.C:
		}
	}
}

// dueRecords returns the records to write now to the file of a job, which ends with step
// written. The leader has forgotten that step if the job was reopened.
func (c *Coordinator) dueRecords(l *leaderState, id job.ID, path string, written uint64) []train.Record {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.job != id || c.metricsPath(id) != path {
		return nil
	}
	l.records.markWritten(written)
	return l.records.next(time.Now())
}

// noteMetrics records the last step in a job's metrics.jsonl, or the error.
func (c *Coordinator) noteMetrics(l *leaderState, id job.ID, path string, written uint64, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.job != id || c.metricsPath(id) != path {
		return
	}
	c.setError(l, topicMetrics, err)
	if written > l.records.written {
		l.memory.unwritten = lasting{}
	}
	l.records.markWritten(written)
	l.memory.unwritten.update(time.Now(), len(l.records.pending) > 0)
	c.wake()
}

// metricsPath returns the path of a job's metrics.jsonl. A job of a forgotten one's name has its own.
func (c *Coordinator) metricsPath(id job.ID) string {
	dir, name := c.cfg.OutputDir, "metrics.jsonl"
	if c.inCluster() {
		dir = filepath.Join(dir, string(id))
	}
	if j := c.jobByID(id); j != nil && j.Earlier > 0 {
		name = fmt.Sprintf("metrics-%d.jsonl", j.Earlier+1)
	}
	return filepath.Join(dir, name)
}
