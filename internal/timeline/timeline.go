// Package timeline records what the devices, the host and the network do, and when. It writes a trace that Perfetto opens.
package timeline

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"carillon/internal/durable"
)

// Span is an operation, and when it ran.
type Span struct {
	Process    string        // what ran the operation, such as "device 0"
	Name       string        // name of the operation, which also labels its row in the trace viewer
	Begin, End time.Duration // time since the Recorder was created
}

// maxSpans bounds the memory of a Recorder, at about 50 MB.
const maxSpans = 1 << 20

// Recorder collects spans. It is safe for concurrent use. A nil Recorder records nothing.
type Recorder struct {
	start time.Time

	mu      sync.Mutex // guards the fields below
	spans   []Span
	dropped int
}

// New returns an empty Recorder.
func New() *Recorder { return &Recorder{start: time.Now()} }

// Begin begins a span, which lasts until end is called.
func (r *Recorder) Begin(process, name string) (end func()) {
	if r == nil {
		return func() {}
	}

	begin := time.Since(r.start)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()

		if len(r.spans) == maxSpans {
			r.dropped++
			return
		}
		r.spans = append(r.spans, Span{Process: process, Name: name, Begin: begin, End: time.Since(r.start)})
	}
}

// Spans returns the spans in the order in which they ended, and the number of spans that were dropped because
// the Recorder was full.
func (r *Recorder) Spans() (spans []Span, dropped int) {
	if r == nil {
		return nil, 0
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.spans), r.dropped
}

// event is a complete event ("X") or a metadata event ("M") of the Trace Event Format. Its times are in microseconds.
type event struct {
	Name     string            `json:"name"`
	Phase    string            `json:"ph"`
	Process  int               `json:"pid"`
	Thread   int               `json:"tid"`
	Time     int64             `json:"ts"`
	Duration int64             `json:"dur"`
	Args     map[string]string `json:"args,omitempty"`
}

// WriteTrace creates a file and its directory, and writes spans in
// Chrome's Trace Event Format (https://perfetto.dev/docs/getting-started/other-formats).
func WriteTrace(path string, spans []Span) error {
	data, err := encode(spans)
	if err != nil {
		return err
	}

	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return durable.WriteFile(path, data, 0o644)
}

func encode(spans []Span) ([]byte, error) {
	b := traceBuilder{processes: map[string]int{}, events: []event{}}
	for _, s := range spans {
		pid := b.processID(s.Process)
		t := b.freeTrack(pid, s)
		t.end = s.End

		begin := s.Begin.Microseconds()
		b.events = append(b.events, event{
			Name:     s.Name,
			Phase:    "X",
			Process:  pid,
			Thread:   t.id,
			Time:     begin,
			Duration: s.End.Microseconds() - begin,
		})
	}

	return json.Marshal(map[string][]event{"traceEvents": b.events})
}

// traceBuilder collects the events of a trace, and numbers its processes and tracks from 1.
type traceBuilder struct {
	processes map[string]int
	tracks    []*track
	events    []event
}

// track is a row of spans, which must not overlap. The trace format calls it a thread.
type track struct {
	id, pid int
	name    string
	end     time.Duration // end of the track's last span
}

// processID returns the number of a process, which it adds if it is new.
func (b *traceBuilder) processID(name string) int {
	if pid, ok := b.processes[name]; ok {
		return pid
	}

	pid := len(b.processes) + 1
	b.processes[name] = pid
	b.events = append(b.events, event{Name: "process_name", Phase: "M", Process: pid, Args: map[string]string{"name": name}})
	return pid
}

// freeTrack returns a track on which s overlaps no other span. It reuses the first track with the same process and
// name whose last span has ended when s begins. If there is none, it adds a track.
func (b *traceBuilder) freeTrack(pid int, s Span) *track {
	for _, t := range b.tracks {
		if t.pid == pid && t.name == s.Name && t.end <= s.Begin {
			return t
		}
	}

	t := &track{id: len(b.tracks) + 1, pid: pid, name: s.Name}
	b.tracks = append(b.tracks, t)
	b.events = append(b.events, event{Name: "thread_name", Phase: "M", Process: pid, Thread: t.id, Args: map[string]string{"name": s.Name}})
	return t
}
