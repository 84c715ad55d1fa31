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
	"carillon/cluster/wire"
	"carillon/internal/timeouts"
	"carillon/job"
	"carillon/train"
)

// records buffers the metrics that nodes have reported, one train.Record per step, until they are written to
// metrics.jsonl.
type records struct {
	written   uint64                  // step through which the file is complete
	pending   map[uint64]train.Record // records of later steps
	gapSince  time.Time               // since when the next record has been missing; zero if there is no gap
	last      *train.Record           // the record of the highest step
	evaluated *train.Record           // the record of the highest step with a validation loss

	// eval is the newest evaluation. It is kept apart from the records, because it may arrive after its step's record:
	// a job that was stopped before an evaluation runs it when it is resumed.
	eval checkpoint.Eval
	// evalAdded is the step of the newest evaluation that the metricsWorker has handled.
	evalAdded uint64
	// stepSeconds is the duration of a recent step.
	stepSeconds float64
	// discardAfter is the step to which the job was rolled back, until the later steps have been removed from the file.
	// Otherwise it is nil.
	discardAfter *uint64
	// digests has the state digests of at least the last keptDigests steps.
	digests map[uint64]digestReport
}

// digestReport is the first digest that was reported for a step.
type digestReport struct {
	digest string
	node   job.NodeID
}

const (
	// keptDigests is the number of steps for which digests are compared.
	keptDigests = 1024
	// maxPendingRecords is how many records may wait to be written. Nodes send the dropped ones again.
	maxPendingRecords = 10_000
	// gapTimeout is how long to wait for a missing record. It is lost if the only nodes
	// that had done the step died before they reported it.
	gapTimeout = timeouts.Suspect
)

func newRecords() records {
	return records{pending: map[uint64]train.Record{}, digests: map[uint64]digestReport{}}
}

// addHeartbeat adds the step records and the evaluation in a heartbeat. It returns an error if two nodes report
// different digests for the same step.
func (r *records) addHeartbeat(hb wire.NodeHeartbeat) (fault error) {
	for _, rec := range hb.Records {
		_, isPending := r.pending[rec.Step]
		if rec.Step > r.written && !isPending && len(r.pending) < maxPendingRecords {
			r.pending[rec.Step] = rec
		}

		if r.last == nil || rec.Step > r.last.Step {
			r.last = &rec
		}
		r.stepSeconds = cmp.Or(rec.Seconds, r.stepSeconds)
		if rec.Eval != nil && rec.Eval.HasValidation() && (r.evaluated == nil || rec.Step > r.evaluated.Step) {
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

// compareDigest returns an error if a digest differs from the first one that was reported for its step. If it is the
// first one, compareDigest remembers it.
func (r *records) compareDigest(id job.NodeID, step uint64, digest string) (fault error) {
	if first, isKnown := r.digests[step]; isKnown {
		if first.digest != digest {
			return fmt.Errorf("step %d has digest %.16s on %s and %.16s on %s: one of the two machines computes or stores wrong values",
				step, first.digest, first.node, digest, id)
		}
		return nil
	}

	r.digests[step] = digestReport{digest: digest, node: id}
	if len(r.digests) > 2*keptDigests {
		steps := slices.Sorted(maps.Keys(r.digests))
		for _, old := range steps[:keptDigests] {
			delete(r.digests, old)
		}
	}
	return nil
}

// next returns the records to write now: those that follow the file's last step. It also keeps r.gapSince up to date.
func (r *records) next(now time.Time) (out []train.Record) {
	first := r.written + 1
	gapHasExpired := !r.gapSince.IsZero() && now.Sub(r.gapSince) >= gapTimeout
	if gapHasExpired && len(r.pending) > 0 {
		// Skip the lost records.
		first = slices.Min(slices.Collect(maps.Keys(r.pending)))
	}

	for step := first; ; step++ {
		rec, ok := r.pending[step]
		if !ok {
			break
		}
		out = append(out, rec)
	}

	hasGap := len(out) == 0 && len(r.pending) > 0
	switch {
	case !hasGap:
		r.gapSince = time.Time{}
	case r.gapSince.IsZero():
		r.gapSince = now
	}
	return out
}

// isBehind reports whether the metrics file lacks an evaluation or steps. A heartbeat holds a limited number of
// records, so the file is also behind while a live node has more records to send.
func (r *records) isBehind(v *view) bool {
	hasMore := func(n *nodeState) bool {
		hb := n.heartbeat
		return len(hb.Records) > 0 && hb.Step > r.written && v.alive(n) && v.speaksForJob(hb)
	}
	hasWork := r.discardAfter != nil || len(r.pending) > 0 || r.eval.Step > r.evalAdded
	return hasWork || slices.ContainsFunc(v.nodes, hasMore)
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
	tick := time.NewTicker(idleInterval)
	defer tick.Stop()

	file, err := openMetricsLog(path)
	for err != nil {
		w.note(0, err)
		if !w.awaitWork(nil, tick.C) {
			return
		}
		file, err = openMetricsLog(path)
	}
	defer file.close()
	w.note(file.last.Step, nil)

	for w.awaitWork(w.metricsCh, tick.C) {
		w.discardWrongSteps(file)

		var due []train.Record
		var eval checkpoint.Eval
		w.l.locked(func() {
			due = w.dueRecords(time.Now())
			eval = w.records.eval
		})

		if len(due) > 0 || file.lacks(eval) {
			lastStep, err := file.append(due, eval)
			w.note(lastStep, err)
		}
		w.l.locked(func() { w.records.evalAdded = eval.Step })
	}
}

// dueRecords returns the records to write now. l.mu is held.
func (w metricsWorker) dueRecords(now time.Time) []train.Record {
	hadGap := !w.records.gapSince.IsZero()
	due := w.records.next(now)

	// Writing pauses for up to gapTimeout when a step's record is missing. The timer that reports a slow disk therefore
	// restarts with the pause, unless a write has really failed.
	_, hasFailed := w.errors[topicMetrics]
	if !hadGap && !w.records.gapSince.IsZero() && !hasFailed {
		w.memory.unwritten = lasting{since: now}
	}
	return due
}

// note records the result of a write to metrics.jsonl. written is the newest step in the file.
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

// metricsPath returns the path of a job's metrics file. A later job may reuse the job's name, so the default file name
// also includes the id of the job's first submission.
func (l *Leader) metricsPath(j *ledger.Job) string {
	if l.cfg.MetricsFile != "" {
		return filepath.Join(l.cfg.OutputDir, l.cfg.MetricsFile)
	}
	return filepath.Join(l.cfg.OutputDir, fmt.Sprintf("%s.%s.jsonl", j.ID, j.FirstSubmission))
}

// removeOldMetrics deletes the metrics files of jobs that are no longer in the ledger. Call it only on the leader,
// because a follower's ledger may lack the newest jobs.
func (l *Leader) removeOldMetrics() {
	if l.cfg.MetricsFile != "" {
		// The directory is a user's output directory, in which nothing may be deleted.
		return
	}

	files, _ := fs.Glob(os.DirFS(l.cfg.OutputDir), "*.*.jsonl") // The pattern is valid.
	for _, name := range files {
		stem := strings.TrimSuffix(name, ".jsonl")

		// The name is ID.SUBMISSION.jsonl. Cut at the last dot, because the owner's name in the ID may contain dots.
		id := strings.TrimSuffix(stem, filepath.Ext(stem))
		path := filepath.Join(l.cfg.OutputDir, name)
		if j := l.jobByID(job.ID(id)); j == nil || l.metricsPath(j) != path {
			_ = os.Remove(path) // After an error, this is tried again when the next job starts.
		}
	}
}
