package leader

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"carillon/allreduce"
	"carillon/checkpoint"
	"carillon/cluster/wire"
	"carillon/job"
	"carillon/train"
)

var start = time.Date(2026, 11, 25, 12, 0, 0, 0, time.UTC)

func record(step uint64) train.Record {
	return train.Record{
		StepInfo: train.StepInfo{Step: step, Seconds: 0.5, Nodes: 3, Digest: digestAt(step)},
		Counters: allreduce.Counters{4, 2, 10 << 20},
	}
}

func digestAt(step uint64) string { return fmt.Sprintf("%064d", step) }

func steps(rs []train.Record) (out []uint64) {
	for _, r := range rs {
		out = append(out, r.Step)
	}
	return out
}

func TestRecordsComeOutOnceAndInOrder(t *testing.T) {
	r := newRecords()
	for _, hb := range []wire.Heartbeat{
		{ID: "a", Records: []train.Record{record(2), record(3)}},
		{ID: "b", Records: []train.Record{record(1), record(2)}},
	} {
		if fault := r.addHeartbeat(hb); fault != "" {
			t.Fatal(fault)
		}
	}
	if got := steps(r.next(start)); !slices.Equal(got, []uint64{1, 2, 3}) {
		t.Fatalf("steps %d came out, want 1 2 3", got)
	}
	r.markWritten(3)
	r.addHeartbeat(wire.Heartbeat{ID: "c", Records: []train.Record{record(3)}})
	if got := r.next(start); len(got) > 0 {
		t.Errorf("steps %d came out again", steps(got))
	}
}

// The only node that had done step 2 died before it reported its record.
func TestLostRecordIsSkipped(t *testing.T) {
	r := newRecords()
	r.addHeartbeat(wire.Heartbeat{ID: "a", Records: []train.Record{record(3), record(4)}})
	for _, tt := range []struct {
		after time.Duration
		want  []uint64
	}{{0, nil}, {gapTimeout - 1, nil}, {gapTimeout, []uint64{3, 4}}} {
		if got := steps(r.next(start.Add(tt.after))); !slices.Equal(got, tt.want) {
			t.Errorf("after %v steps %d came out, want %d", tt.after, got, tt.want)
		}
	}
}

func TestTwoDigestsAtOneStepAreAnAlarm(t *testing.T) {
	r := newRecords()
	r.addHeartbeat(wire.Heartbeat{ID: "a-1", Records: []train.Record{record(1)}})
	fault := r.addHeartbeat(wire.Heartbeat{ID: "b-1", Ready: true, Step: 1, Digest: digestAt(7)})
	if !strings.Contains(fault, "a-1") || !strings.Contains(fault, "b-1") || !strings.Contains(fault, "step 1") {
		t.Errorf("fault = %q", fault)
	}
}

const twoChunks = checkpoint.ChunkSize + 10

func storedChunks(step uint64, digest string, indices ...int) (out []wire.StoredChunk) {
	for _, i := range indices {
		p := wire.StoredChunk{Step: step, Digest: digest, Chunk: checkpoint.Chunk{Index: i, SHA256: fmt.Sprintf("%064d", i)}}
		switch i {
		case wire.WholeState:
			p.Size = twoChunks
		case 0:
			p.Size = checkpoint.ChunkSize
		default:
			p.Size = twoChunks - checkpoint.ChunkSize
		}
		out = append(out, p)
	}
	return out
}

func TestCheckpointIsCompleteWithAllChunksOfOneState(t *testing.T) {
	ps := pendingCheckpoints{}
	ps.addHeartbeat(start, wire.Heartbeat{ID: "a", Chunks: storedChunks(5, "d", wire.WholeState, 0)}, 0, 0)
	ps.addHeartbeat(start, wire.Heartbeat{ID: "b", Chunks: storedChunks(5, "other", wire.WholeState, 1)}, 0, 0)
	if p := ps.newest((*pendingCheckpoint).isComplete); p != nil {
		t.Fatalf("chunks of two states were combined: %+v", p)
	}
	if !ps.addHeartbeat(start, wire.Heartbeat{ID: "c", Chunks: storedChunks(5, "d", 1)}, 0, 0) {
		t.Error("a new chunk does not count as new")
	}
	p := ps.newest((*pendingCheckpoint).isComplete)
	if p == nil {
		t.Fatal("the checkpoint is not complete")
	}
	e := p.entry(nil)
	if e.Step != 5 || e.Digest != "d" || e.Size != twoChunks || len(e.Chunks) != 2 || e.Chunks[1].Size != 10 || e.Name != checkpoint.Name(0, 5) {
		t.Errorf("entry %+v", e)
	}
	if ps.addHeartbeat(start, wire.Heartbeat{ID: "c", Chunks: storedChunks(5, "d", 0, 1)}, 0, 5) || ps.addHeartbeat(start, wire.Heartbeat{ID: "c", Chunks: storedChunks(6, "d", 0)}, 1, 5) {
		t.Error("a chunk of a saved step or of another generation counts as new")
	}
	ps.removeThrough(5)
	if len(ps) != 0 {
		t.Errorf("%d checkpoints are left", len(ps))
	}
}

// The live holders of a state are asked in turn for its missing chunks.
func TestLivingHoldersTakeTurnsWithMissingChunks(t *testing.T) {
	ps := pendingCheckpoints{}
	for _, id := range []job.NodeID{"a", "b", "c"} {
		ps.addHeartbeat(start, wire.Heartbeat{ID: id, Chunks: storedChunks(5, "d", wire.WholeState)}, 0, 0)
	}
	ps.addHeartbeat(start, wire.Heartbeat{ID: "a", Chunks: storedChunks(5, "d", 0)}, 0, 0)
	living := func(checkpointKey) []job.NodeID { return []job.NodeID{"a", "c"} }
	for _, tt := range []struct {
		after time.Duration
		asked job.NodeID
	}{{0, ""}, {holderTimeout, "a"}, {2 * holderTimeout, "c"}, {3 * holderTimeout, "a"}} {
		for _, id := range []job.NodeID{"a", "b", "c"} {
			step, chunks := ps.wanted(start.Add(tt.after), id, living)
			if want := id == tt.asked; want != (step == 5 && slices.Equal(chunks, []int{1})) || !want && len(chunks) > 0 {
				t.Errorf("after %v %s is asked for %d of step %d, want %s to be asked", tt.after, id, chunks, step, tt.asked)
			}
		}
	}
}

// Nobody is asked for a chunk that another node is storing, however slow the store is. But if
// that node gets nowhere, others are asked.
func TestNobodyStoresWhatAnotherNodeIsStoring(t *testing.T) {
	ps, now := pendingCheckpoints{}, start
	living := func(checkpointKey) []job.NodeID { return []job.NodeID{"a"} }
	storing := storedChunks(5, "d", wire.WholeState)
	storing[0].Storing = true
	isAskedWithin := func(d time.Duration) bool {
		for end := now.Add(d); now.Before(end); now = now.Add(time.Second) {
			ps.addHeartbeat(now, wire.Heartbeat{ID: "b", Chunks: storing}, 0, 0)
			if _, chunks := ps.wanted(now, "a", living); len(chunks) > 0 {
				return true
			}
		}
		return false
	}
	if isAskedWithin(storingTimeout) {
		t.Error("a is asked for what b is storing")
	}
	storing = append(storing, storedChunks(5, "d", 0)...)
	if isAskedWithin(storingTimeout) {
		t.Error("a is asked although b has just stored a chunk")
	}
	if !isAskedWithin(2 * holderTimeout) {
		t.Error("b has stored nothing for long, and a is not asked")
	}
}

// A chunk that was reported, but is not in the store, is requested once, and again if it is
// still missing later. Another chunk that is reported in its place counts.
func TestLostChunkIsRequestedAgain(t *testing.T) {
	ps := pendingCheckpoints{}
	ps.addHeartbeat(start, wire.Heartbeat{ID: "a", Chunks: storedChunks(5, "d", wire.WholeState, 0, 1)}, 0, 0)
	p := ps.newest((*pendingCheckpoint).isComplete)
	living := func(checkpointKey) []job.NodeID { return []job.NodeID{"a"} }
	for range 2 {
		p.setLost([]int{1}, p.entry(nil).Chunks)
		for _, want := range [][]int{{1}, nil} {
			if _, chunks := ps.wanted(start.Add(holderTimeout), "a", living); !slices.Equal(chunks, want) {
				t.Errorf("a is asked for %d, want %d", chunks, want)
			}
		}
	}
	other := storedChunks(5, "d", 1)
	other[0].SHA256 = "other"
	if !ps.addHeartbeat(start, wire.Heartbeat{ID: "b", Chunks: other}, 0, 0) || p.entry(nil).Chunks[1].SHA256 != "other" {
		t.Error("the other chunk does not count")
	}
}

func readSteps(t *testing.T, path string) (out []uint64) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for line := range bytes.Lines(b) {
		var m Metrics
		if err := json.Unmarshal(line, &m); err != nil {
			t.Fatalf("line %q: %v", line, err)
		}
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
	step, err := j.append(rs)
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
	if successor.step != 3 {
		t.Fatalf("the new leader goes on after step %d, want 3", successor.step)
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
	r.EvalCounters = &allreduce.Counters{2, 1, 3 << 20}
	m := NewMetrics(r)
	if m.Loss != 2.5 || m.TokensPerSecond != 8 || m.EvalLoss == nil || *m.EvalLoss != 1.5 {
		t.Errorf("metrics %+v", m)
	}
}
