package leader

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"carillon/allreduce"
	"carillon/cluster/wire"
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
	for _, hb := range []wire.NodeHeartbeat{
		{ID: "a", Records: []train.Record{record(2), record(3)}},
		{ID: "b", Records: []train.Record{record(1), record(2)}},
	} {
		if fault := r.addHeartbeat(hb); fault != nil {
			t.Fatal(fault)
		}
	}

	if got := steps(r.next(start)); !slices.Equal(got, []uint64{1, 2, 3}) {
		t.Fatalf("steps %d came out, want 1 2 3", got)
	}

	r.markWritten(3)
	if err := r.addHeartbeat(wire.NodeHeartbeat{ID: "c", Records: []train.Record{record(3)}}); err != nil {
		t.Fatal(err)
	}
	if got := r.next(start); len(got) > 0 {
		t.Errorf("steps %d came out again", steps(got))
	}
}

// The only node that had done step 2 died before it reported its record.
func TestLostRecordIsSkipped(t *testing.T) {
	r := newRecords()
	if err := r.addHeartbeat(wire.NodeHeartbeat{ID: "a", Records: []train.Record{record(3), record(4)}}); err != nil {
		t.Fatal(err)
	}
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
	if err := r.addHeartbeat(wire.NodeHeartbeat{ID: "a-1", Records: []train.Record{record(1)}}); err != nil {
		t.Fatal(err)
	}
	fault := fmt.Sprint(r.addHeartbeat(wire.NodeHeartbeat{ID: "b-1", Ready: true, Step: 1, Digest: digestAt(7)}))
	if !strings.Contains(fault, "a-1") || !strings.Contains(fault, "b-1") || !strings.Contains(fault, "step 1") {
		t.Errorf("fault = %q", fault)
	}
}
