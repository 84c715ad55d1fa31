package agent

import (
	"errors"
	"io"
	"testing"

	"carillon/backend"
	"carillon/cluster/wire"
	"carillon/internal/testtool"
	"carillon/job/recipe"
)

func TestSilentProcessIsKilled(t *testing.T) {
	parsed, err := recipe.Parse("r.yaml", []byte("base_model: m\nmethod: lora\ndatasets: [{path: d.jsonl}]\nmax_steps: 20\n"))
	if err != nil {
		t.Fatal(err)
	}
	spec := parsed.Spec()

	cfg := Config{Command: []string{"sh", "-c", "read never"}, Devices: []Device{{Backend: backend.Go}}, ViaHub: true}
	a := &agent{cfg: cfg, log: quiet, out: &lineWriter{w: io.Discard}}
	s := NewSupervisor(SupervisorConfig{RunNode: a.runNode})

	run := &jobRun{}
	ended := make(chan error, 1)
	go func() {
		ended <- s.runNode(t.Context(), run, NodeStart{Name: "m", Job: wire.JobInfo{Spec: spec.Encode()}, Leave: t.Context()})
	}()

	testtool.Until(t, "the process is killed", func() bool {
		for range frozenTimeout / minHeartbeatInterval {
			run.liveness.observe(nil, minHeartbeatInterval)
		}
		return len(ended) > 0
	})
	if err := <-ended; !errors.Is(err, errFrozen) || err.Error() != errFrozen.Error() {
		t.Errorf("it has ended with %v", err)
	}
}
