package leader

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"carillon/allreduce"
	"carillon/checkpoint"
	"carillon/cluster/wire"
	"carillon/internal/testtool"
	"carillon/train"
)

func readSteps(t *testing.T, path string) (out []uint64) {
	t.Helper()
	lines, err := train.ReadMetrics(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range lines {
		out = append(out, m.Step)
	}
	return out
}

func appendSteps(t *testing.T, j *metricsLog, from, to uint64) uint64 {
	t.Helper()
	var rs []train.Record
	for s := from; s <= to; s++ {
		rs = append(rs, record(s))
	}
	step, err := j.append(rs, checkpoint.Eval{})
	if err != nil {
		t.Fatal(err)
	}
	return step
}

func mustOpen(t *testing.T, path string) *metricsLog {
	t.Helper()
	j, err := openMetricsLog(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { j.close() })
	return j
}

// A deposed leader that does not know it yet and its successor write each step only
// once.
func TestMetricsLogOfTwoLeadersHoldsEachStepOnce(t *testing.T) {
	path := filepath.Join(t.TempDir(), "out", "metrics.jsonl")
	old := mustOpen(t, path)
	appendSteps(t, old, 1, 3)

	successor := mustOpen(t, path)
	if successor.last.Step != 3 {
		t.Fatalf("the new leader goes on after step %d, want 3", successor.last.Step)
	}

	appendSteps(t, successor, 4, 6)
	if step := appendSteps(t, old, 4, 7); step != 7 {
		t.Errorf("the file ends with step %d, want 7", step)
	}
	appendSteps(t, successor, 7, 8)
	if got := readSteps(t, path); !slices.Equal(got, []uint64{1, 2, 3, 4, 5, 6, 7, 8}) {
		t.Errorf("the file holds steps %d", got)
	}
}

func TestMetricsLogCutsOffAnUnfinishedLine(t *testing.T) {
	for _, rest := range []string{"", `{"step":3,"lo`} {
		path := filepath.Join(t.TempDir(), "metrics.jsonl")
		appendSteps(t, mustOpen(t, path), 1, 2)
		f, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteString(rest); err != nil {
			t.Fatal(err)
		}
		f.Close()

		// A full disk also leaves an unfinished line, which readers must skip.
		if got := readSteps(t, path); !slices.Equal(got, []uint64{1, 2}) {
			t.Errorf("a reader gets steps %d", got)
		}

		appendSteps(t, mustOpen(t, path), 3, 3)
		if got := readSteps(t, path); !slices.Equal(got, []uint64{1, 2, 3}) {
			t.Errorf("the file holds steps %d", got)
		}
	}
}

func TestMetricsLogRefusesAnotherFormat(t *testing.T) {
	path := filepath.Join(t.TempDir(), "metrics.jsonl")
	if err := os.WriteFile(path, []byte("hello\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := openMetricsLog(path); err == nil || !strings.Contains(err.Error(), "move the file away") {
		t.Errorf("err = %v", err)
	}
}

func TestMetricsAreMeansPerToken(t *testing.T) {
	r := record(1)
	r.Eval = &checkpoint.Eval{Counters: allreduce.Counters{2, 1, 3 << 20}}
	m := train.NewMetrics(r)
	if m.Loss != 2.5 || m.TokensPerSecond != 8 || m.EvalLoss == nil || *m.EvalLoss != 1.5 {
		t.Errorf("metrics %+v", m)
	}
}

// A stopped job has written its last step without the evaluation, which the resumed job adds.
func TestMetricsLogAddsALateEvaluation(t *testing.T) {
	path := filepath.Join(t.TempDir(), "metrics.jsonl")
	appendSteps(t, mustOpen(t, path), 1, 2)
	eval := checkpoint.Eval{Step: 2, Counters: allreduce.Counters{2, 1, 3 << 20}}
	if _, err := mustOpen(t, path).append([]train.Record{record(3)}, eval); err != nil {
		t.Fatal(err)
	}

	lines, err := train.ReadMetrics(path)
	if err != nil || len(lines) != 3 || lines[1].Loss != 2.5 || lines[1].EvalLoss == nil || *lines[1].EvalLoss != 1.5 ||
		lines[2].EvalLoss != nil {
		t.Errorf("the file has %+v, %v", lines, err)
	}
}

// A heartbeat has room for only some records. The end of a job waits for the others, and for an
// evaluation that comes without a record.
func TestMetricsAreBehindWhileANodeHasMore(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		l, a := runLeader(t)
		hb := startJob(t, l)
		isBehind := func(records ...train.Record) (is bool) {
			hb.Records = records
			l.Heartbeat(hb)
			synctest.Wait()
			l.locked(func() {
				is = l.term.jobs["j"].records.isBehind(l.view(time.Now(), l.term.jobs["j"], a.State().Jobs["j"]))
			})
			return is
		}

		hb.Step, hb.Digest = 2, record(2).Digest
		if !isBehind(record(1)) || isBehind(record(2)) {
			t.Error("want the file behind after the first of two records, and not after the second")
		}

		var r records
		if err := r.addHeartbeat(wire.NodeHeartbeat{Eval: &checkpoint.Eval{Step: 2}}); err != nil {
			t.Fatal(err)
		}
		if !r.isBehind(&view{}) {
			t.Error("nothing waits for the evaluation")
		}
	})
}

func TestALostRecordIsNotBlamedOnTheDisk(t *testing.T) {
	w := metricsWorker{jobState: &jobState{records: newRecords()}}
	w.memory.unwritten.since = start.Add(-gapTimeout)
	w.records.pending[151] = train.Record{}

	w.dueRecords(start)
	end := start.Add(gapTimeout)
	if due := w.dueRecords(end); len(due) != 1 || w.memory.unwritten.duration(end) >= metricsTimeout {
		t.Errorf("%d records are due, after %v", len(due), w.memory.unwritten.duration(end))
	}
}
