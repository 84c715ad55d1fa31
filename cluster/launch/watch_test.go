package launch

import (
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"carillon/cluster/coordinator"
	"carillon/cluster/leader"
	"carillon/cluster/ledger"
	"carillon/cluster/wire"
)

// statusView ignores the status; nothing else is shown.
type statusView struct{ View }

func (statusView) Status(leader.Status) {}

func TestMemoryIsSampledEvenIfTheJobEndsAtOnce(t *testing.T) {
	log, dir := slog.New(slog.DiscardHandler), t.TempDir()
	h, err := wire.Serve(wire.HubConfig{Listen: "127.0.0.1:0", Log: log})
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	h.Handle(coordinator.VerbStatus, func([]byte) ([]byte, error) {
		return json.Marshal(leader.Status{Phase: leader.PhaseEnded, End: &ledger.End{}})
	})
	c, err := wire.Dial(wire.ControlConfig{Coordinators: []string{h.Addr()}, Log: log})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := coordinator.Request(t.Context(), c, coordinator.VerbStatus, nil, nil); err != nil { // waits for the connection
		t.Fatal(err)
	}
	node, err := startProcess("n1", []string{"cat"}, nil, dir)
	if err != nil {
		t.Fatal(err)
	}
	defer node.Stop(nodeStopTimeout)
	if err := os.WriteFile(filepath.Join(dir, MetricsFile), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	r := run{Config: Config{View: statusView{}}, dir: dir, fleet: &fleet{nodes: []*process{node}}}
	if _, err := r.watch(t.Context(), c); err != nil || r.fleet.peakMemory() == 0 {
		t.Errorf("peak memory is %d bytes (%v)", r.fleet.peakMemory(), err)
	}
}

// A laptop sleeps during a request for the status. That is one request without an answer, not an hour.
func TestSleepIsNotSilenceOfTheCoordinators(t *testing.T) {
	var w watcher
	if w.noteAnswer(false, time.Hour); w.unanswered > leaderTimeout {
		t.Errorf("after one request they count as silent for %v", w.unanswered)
	}
	for range leaderTimeout / statusTimeout {
		w.noteAnswer(false, statusTimeout)
	}
	if w.unanswered <= leaderTimeout {
		t.Errorf("after a minute of requests they count as silent for %v", w.unanswered)
	}
}
