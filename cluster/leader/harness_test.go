package leader

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/objstore"
	"carillon/train/roster"
)

// alone is the Ledger and the Hub of a cluster's only coordinator.
type alone struct {
	mu      sync.Mutex // guards the fields below
	state   ledger.State
	refused []string
}

func (a *alone) Term() uint64                              { return 1 }
func (a *alone) Changes() <-chan struct{}                  { return nil }
func (a *alone) Addr() string                              { return "here" }
func (a *alone) PublishRoster(job.ID, roster.Roster) error { return nil }

func (a *alone) State() ledger.State {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.state
}

func (a *alone) Propose(_ context.Context, e ledger.Entry) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.state.Apply(e)
}

func (a *alone) Refuse(what string, _ job.NodeID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.refused = append(a.refused, what)
}

func newLeader(a *alone, dir string) *Leader {
	return New(Config{
		ID:        "c1",
		Ledger:    a,
		Hub:       a,
		Store:     &objstore.Mem{},
		Permanent: true,
		OutputDir: dir,
		Kill:      func() {},
		Patience:  time.Second,
		Log:       slog.New(slog.DiscardHandler),
	})
}

// runLeader runs an elected leader until the test ends. Call it in a synctest bubble.
func runLeader(t *testing.T) (*Leader, *alone) {
	a := &alone{}
	l := newLeader(a, t.TempDir())
	runUntilCleanup(t, l)
	return l, a
}

func runUntilCleanup(t *testing.T, l *Leader) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		l.Run(t.Context())
	}()
	t.Cleanup(func() {
		<-done
		l.Wait()
	})
	synctest.Wait()
}

// submission returns a job of 20 steps for one node, with 10 parameters.
func submission(t testing.TB, id job.ID, keys string) wire.JobInfo {
	parsed, err := recipe.Parse("r.yaml",
		[]byte("base_model: m\nmethod: lora\ndatasets: [{path: d.jsonl}]\nmax_steps: 20\nval_set_size: 5\neval_steps: 2\n"+keys))
	if err != nil {
		t.Fatal(err)
	}
	spec := parsed.Spec()
	return wire.JobInfo{ID: id, Spec: spec.Encode(), Identity: "ee", Steps: 20, Params: json.RawMessage(`[{"name":"w","shape":[10]}]`)}
}

// startJob submits job j, and returns the heartbeat of its only member.
func startJob(t *testing.T, l *Leader) wire.NodeHeartbeat {
	if err := l.Submit(User{}, submission(t, "j", "")); err != nil {
		t.Fatal(err)
	}

	hb := wire.NodeHeartbeat{Job: "j", ID: job.NewNodeID("n1"), Ready: true, Fingerprint: "aa"}
	for range 10 {
		if r := l.Heartbeat(hb).Roster; r != nil {
			hb.Roster = r.Number
			return hb
		}
		synctest.Wait()
	}
	t.Fatal("the job has no roster")
	return hb
}
