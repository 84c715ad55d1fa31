package leader

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/ledger"
	"carillon/internal/cluster/wire"
	"carillon/job"
	"carillon/train"
)

// records are the reported steps on their way to metrics.jsonl.
type records struct {
	written      uint64                  // the file is complete through this step
	pending      map[uint64]train.Record // records of later steps
	gapSince     time.Time               // since when the next record is missing; zero: it is not
	last         *train.Record           // the record of the highest step
	evaluated    *train.Record           // the record of the highest step with an evaluation
	eval         checkpoint.Eval         // the newest; it comes without a record if a stopped job had dropped it
	evalAdded    uint64                  // the step of the newest evaluation that the file has, or cannot take
	stepSeconds  float64                 // the time of a recent step
	discardAfter *uint64                 // the steps after this one may be wrong, and must leave the file; nil: none
	digests      map[uint64]digestReport // state digests of at least the last keptDigests steps
}

// digestReport is the first digest that was reported for a step.
type digestReport struct {
	digest string
	node   job.NodeID
}

const (
	// keptDigests is the number of steps for which digests are compared.
	keptDigests = 1024
	// maxPendingRecords is how many records wait for the file. Nodes repeat the others.
	maxPendingRecords = 10_000
	// gapTimeout is how long to wait for a missing record. It is lost if the only nodes
	// that had done the step died before they reported it.
	gapTimeout = 2 * time.Second
)

func newRecords() records {
	return records{pending: map[uint64]train.Record{}, digests: map[uint64]digestReport{}}
}

// addHeartbeat adds what a heartbeat reports. It returns the fault if two nodes have
// different digests for the same step.
func (r *records) addHeartbeat(hb wire.NodeHeartbeat) (fault error) {
	for _, rec := range hb.Records {
		if _, known := r.pending[rec.Step]; rec.Step > r.written && !known && len(r.pending) < maxPendingRecords {
			r.pending[rec.Step] = rec
		}
		if r.last == nil || rec.Step > r.last.Step {
			r.last = &rec
		}
		r.stepSeconds = cmp.Or(rec.Seconds, r.stepSeconds)
		if rec.EvalCounters != nil && (r.evaluated == nil || rec.Step > r.evaluated.Step) {
			r.evaluated = &rec
		}
		if err := r.compareDigest(hb.ID, rec.Step, rec.Digest); err != nil {
			return err
		}
	}
	if hb.Eval != nil && hb.Eval.Step > r.eval.Step {
		r.eval = *hb.Eval
	}
	if hb.Step > 0 && hb.Ready {
		return r.compareDigest(hb.ID, hb.Step, hb.Digest)
	}
	return nil
}

func (r *records) compareDigest(id job.NodeID, step uint64, digest string) (fault error) {
	first, ok := r.digests[step]
	switch {
	case !ok:
		r.digests[step] = digestReport{digest: digest, node: id}
		if len(r.digests) > 2*keptDigests {
			for _, old := range slices.Sorted(maps.Keys(r.digests))[:keptDigests] {
				delete(r.digests, old)
			}
		}
	case first.digest != digest:
		return fmt.Errorf("step %d has digest %.16s on %s and %.16s on %s: one of the two machines computes or stores wrong values",
			step, first.digest, first.node, digest, id)
	}
	return nil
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

// isBehind reports whether the file lacks an evaluation, or steps that a living node has or will
// report: a heartbeat has room for only some.
func (r *records) isBehind(v *view) bool {
	hasMore := func(n *nodeState) bool {
		hb := n.heartbeat
		return len(hb.Records) > 0 && hb.Step > r.written && v.alive(n) && v.speaksForJob(hb)
	}
	return r.discardAfter != nil || len(r.pending) > 0 || r.eval.Step > r.evalAdded || slices.ContainsFunc(v.nodes, hasMore)
}

// markWritten records that the file is complete through step.
func (r *records) markWritten(step uint64) {
	r.written = max(r.written, step)
	maps.DeleteFunc(r.pending, func(s uint64, _ train.Record) bool { return s <= r.written })
}

// metricsWorker writes the steps of one job to its metrics file.
type metricsWorker struct {
	l *Leader
	*jobState
}

// run writes until the job has ended.
func (w metricsWorker) run(path string) {
	tick := time.NewTicker(gapTimeout / 8)
	defer tick.Stop()
	file, err := openMetricsLog(path)
	for ; err != nil; file, err = openMetricsLog(path) {
		w.note(0, err)
		if !w.awaitWork(nil, tick.C) {
			return
		}
	}
	defer file.close()
	w.note(file.last.Step, nil)
	for w.awaitWork(w.metricsCh, tick.C) {
		w.discardWrongSteps(file)
		var due []train.Record
		var eval checkpoint.Eval
		w.l.locked(func() { due, eval = w.records.next(time.Now()), w.records.eval })
		if len(due) > 0 || file.lacks(eval) {
			w.note(file.append(due, eval))
		}
		w.l.locked(func() { w.records.evalAdded = eval.Step })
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
	w.l.wakeFor(w.jobState)
}

// metricsPath returns the path of a job's metrics file. By default it has the job's first
// submission, because names are used again.
func (l *Leader) metricsPath(j *ledger.Job) string {
	if l.cfg.MetricsFile != "" {
		return filepath.Join(l.cfg.OutputDir, l.cfg.MetricsFile)
	}
	return filepath.Join(l.cfg.OutputDir, fmt.Sprintf("%s.%s.jsonl", j.ID, j.FirstSubmission))
}

// removeOldMetrics removes the files of the jobs that have left a cluster's list. Only an elected
// coordinator writes such files, and only it knows the whole list.
func (l *Leader) removeOldMetrics() {
	if l.cfg.MetricsFile != "" { // The directory is a user's.
		return
	}

	files, _ := fs.Glob(os.DirFS(l.cfg.OutputDir), "*.*.jsonl") // the pattern is valid
	for _, name := range files {
		stem := strings.TrimSuffix(name, ".jsonl")
		id := strings.TrimSuffix(stem, filepath.Ext(stem)) // the owner's name may have dots
		path := filepath.Join(l.cfg.OutputDir, name)
		if j := l.jobByID(job.ID(id)); j == nil || l.metricsPath(j) != path {
			_ = os.Remove(path) // the next job tries again
		}
	}
}
