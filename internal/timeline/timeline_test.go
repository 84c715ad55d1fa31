package timeline

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"
)

func TestConcurrentSpansGetThreadsOfTheirOwn(t *testing.T) {
	const us = time.Microsecond
	data, err := encode([]Span{
		{Process: "device 0", Name: "copy", Begin: 0, End: 5 * us},
		{Process: "device 0", Name: "copy", Begin: 3 * us, End: 6 * us},
		{Process: "device 0", Name: "copy", Begin: 5 * us, End: 9 * us},
	})
	if err != nil {
		t.Fatal(err)
	}

	var got struct{ TraceEvents []event }
	if err := json.Unmarshal(data, &got); err != nil {
		t.Fatal(err)
	}

	want := []event{
		{Name: "process_name", Phase: "M", Process: 1, Args: map[string]string{"name": "device 0"}},
		{Name: "thread_name", Phase: "M", Process: 1, Thread: 1, Args: map[string]string{"name": "copy"}},
		{Name: "copy", Phase: "X", Process: 1, Thread: 1, Time: 0, Duration: 5},
		{Name: "thread_name", Phase: "M", Process: 1, Thread: 2, Args: map[string]string{"name": "copy"}},
		{Name: "copy", Phase: "X", Process: 1, Thread: 2, Time: 3, Duration: 3},
		{Name: "copy", Phase: "X", Process: 1, Thread: 1, Time: 5, Duration: 4},
	}
	if !reflect.DeepEqual(got.TraceEvents, want) {
		t.Errorf("got %s, want %v", data, want)
	}
}

func TestANilRecorderHasNoSpans(t *testing.T) {
	var r *Recorder
	if spans, dropped := r.Spans(); spans != nil || dropped != 0 {
		t.Errorf("got %v, and %d dropped", spans, dropped)
	}
}
