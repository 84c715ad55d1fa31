package leader

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/ledger"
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

// metricsWorker writes the steps of one job to its metrics file.
type metricsWorker struct {
	l *Leader
	*jobState
}

// run writes until the job is no longer the current one.
func (w metricsWorker) run(path string) {
	tick := time.NewTicker(gapTimeout / 8)
	defer tick.Stop()
	file, err := openMetricsLog(path)
	for ; err != nil; file, err = openMetricsLog(path) {
		if w.note(0, err); !w.awaitWork(nil, tick.C) {
			return
		}
	}
	defer file.close()
	w.note(file.step, nil)
	for w.awaitWork(w.metricsCh, tick.C) {
		var due []train.Record
		if w.l.locked(func() { due = w.records.next(time.Now()) }); len(due) > 0 {
			w.note(file.append(due))
		}
	}
}

// note records the last step in the file, or the error.
func (w metricsWorker) note(written uint64, err error) {
	w.l.mu.Lock()
	defer w.l.mu.Unlock()
	w.setError(topicMetrics, err)
	if written > w.records.written {
		w.memory.unwritten = lasting{}
	}
	w.records.markWritten(written)
	w.memory.unwritten.update(time.Now(), len(w.records.pending) > 0)
	w.l.wake()
}

// metricsPath returns the path of a job's metrics file. A job of a forgotten one's name has its own.
func (l *Leader) metricsPath(j *ledger.Job) string {
	dir, name := l.cfg.OutputDir, "metrics.jsonl"
	if l.cfg.Cluster {
		dir = filepath.Join(dir, string(j.ID))
	}
	if j.Earlier > 0 {
		name = fmt.Sprintf("metrics-%d.jsonl", j.Earlier+1)
	}
	return filepath.Join(dir, name)
}
