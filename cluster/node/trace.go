package node

import (
	"os"
	"path/filepath"

	"carillon/backend"
	"carillon/internal/timeline"
)

// TraceEnv is the environment variable that names a directory for performance traces. If it is set, each node times its
// compiled programs, memory copies, all-reduces and optimizer updates, and writes the trace to TraceFile when it ends.
const TraceEnv = "CARILLON_TRACE"

// TraceFile returns the path of a node's trace in a directory.
func TraceFile(dir, name string) string { return filepath.Join(dir, name+".trace.json") }

// startTimeline returns a timeline that the backend's devices add to, or nil if no trace is wanted.
func startTimeline(be *backend.Backend) *timeline.Recorder {
	if os.Getenv(TraceEnv) == "" {
		return nil
	}

	r := timeline.New()
	for _, d := range be.Devices() {
		if cache := d.Offload(); cache != nil {
			cache.Record(r)
		}
	}
	return r
}

// writeTrace writes a timeline, if there is one. A failure is logged, and does not fail the job.
func (n *node) writeTrace(r *timeline.Recorder) {
	if r == nil {
		return
	}

	spans, dropped := r.Spans()
	if dropped > 0 {
		n.log.Warn("the trace has only the beginning of the job", "spans", len(spans), "dropped", dropped)
	}

	path := TraceFile(os.Getenv(TraceEnv), n.cfg.Name)
	if err := timeline.WriteTrace(path, spans); err != nil {
		n.log.Warn("cannot write the trace", "error", err)
	}
}
