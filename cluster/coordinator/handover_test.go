package coordinator

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/ledger"
	"carillon/cluster/pki/pkitest"
	"carillon/cluster/wire"
	"carillon/internal/testtool"
	"carillon/job"
)

// machines returns the names in a text.
func machines(text string) []string { return strings.Fields(text) }

func TestSuccessor(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name   string
		me     report
		others []report
		want   string
	}{
		{"all is well", report{Heard: machines("m1 m2")}, []report{{ID: "c2", Reached: machines("m1 m2 m3")}}, ""},
		{"no other answers", report{Fault: "x"}, nil, ""},
		{"nobody reaches the leader", report{}, []report{{ID: "c2"}, {ID: "c3", Heard: machines("m1"), Reached: machines("m1")}}, "c3"},
		{
			"one machine does not", report{Heard: machines("m1")}, []report{{ID: "c2", Heard: machines("m2"), Reached: machines("m1 m2")}},
			"c2",
		},
		{"each has its own", report{Heard: machines("m1")}, []report{{ID: "c2", Heard: machines("m2"), Reached: machines("m2")}}, ""},
		{
			"most machines reach c3", report{},
			[]report{
				{ID: "c2", Heard: machines("m1"), Reached: machines("m1")}, {ID: "c3", Heard: machines("m1"), Reached: machines("m1 m2")},
			}, "c3",
		},
		{
			"a fault", report{Fault: "x", Heard: machines("m1")},
			[]report{{ID: "c2", Fault: "y", Reached: machines("m1")}, {ID: "c3", Reached: machines("m1")}}, "c3",
		},
		{"the others have it too", report{Fault: "x"}, []report{{ID: "c2", Fault: "x"}, {ID: "c3", Fault: "x"}}, ""},
		{"a fault, but no machine reaches the others", report{Fault: "x", Heard: machines("m1")}, []report{{ID: "c2"}}, ""},
		{"the leader stands still, so it serves nobody", report{Fault: "x"}, []report{{ID: "c2"}}, "c2"},
	} {
		got := ""
		if to, why := successor(tt.me, tt.others); to != nil {
			got = to.ID
			if why == "" {
				t.Errorf("%s: no reason", tt.name)
			}
		}
		if got != tt.want {
			t.Errorf("%s: successor %q, want %q", tt.name, got, tt.want)
		}
	}
}

// If a change of the leader does not help, the next ones come later and later.
func TestLeaderResignsMoreAndMoreRarely(t *testing.T) {
	t.Parallel()
	var at []time.Duration
	var leader tenure
	start := time.Now()
	for now := time.Duration(0); now < time.Minute; now += time.Second {
		if leader.update(start.Add(now), true, 2*time.Second) {
			at = append(at, now/time.Second)
		}
	}
	if want := []time.Duration{2, 7, 16, 33, 50}; !slices.Equal(at, want) {
		t.Errorf("it resigns after %d s, want %d", at, want)
	}
	if leader.update(start.Add(time.Hour), false, time.Second) || leader.times != 0 {
		t.Errorf("after an hour it remembers %d resignations", leader.times)
	}
}

func oneNode(t *testing.T) wire.JobInfo {
	return wire.JobInfo{ID: "j", Spec: testSpec(t, func(s *job.Spec) { s.Nodes = 1 }), Identity: "ee", Steps: 20}
}

// statusSays waits until the status has an error with these texts, and returns the leader's id.
func (c *testCluster) statusSays(text, more string) string {
	c.t.Helper()
	var s api.Status
	testtool.Until(c.t, "the status says "+text+" "+more, func() bool {
		s = c.status()
		return slices.ContainsFunc(s.Errors, func(e string) bool { return strings.Contains(e, text) && strings.Contains(e, more) })
	})
	return s.Leader.ID
}

// impatient makes a coordinator give up leading soon.
func impatient(cfg *Config) { cfg.Patience = 500 * time.Millisecond }

// without runs fn while new connections go to the other coordinators only.
func (c *testCluster) without(m *member, fn func()) {
	all := c.hubs
	defer func() { c.hubs = all }()
	c.hubs = slices.DeleteFunc(slices.Clone(all), func(hub string) bool { return hub == m.coordinator().hub.Addr() })
	fn()
}

// checkReplaced waits until the status says what is wrong with a coordinator that was the leader.
func (c *testCluster) checkReplaced(old *member, why string) {
	c.t.Helper()
	if now := c.statusSays("coordinator "+old.cfg.ID+": ", why); now == old.cfg.ID {
		c.t.Errorf("%s leads still", now)
	}
}

// Machines reach two of three coordinators, and the third one leads.
func TestLeaderThatNoMachineReachesResigns(t *testing.T) {
	testtool.Long(t)
	c := newLocalCluster(t, impatient)
	c.submit(oneNode(t))
	old := c.leader()
	var n1 *fakeNode
	c.without(old, func() { n1 = c.node("n1") })
	c.waitForRoster("n1", n1)
	c.checkReplaced(old, "n1 can reach other coordinators")
}

// The leader's loop waits for something forever.
func TestLeaderThatStandsStillIsReplaced(t *testing.T) {
	testtool.Long(t)
	var hung atomic.Bool
	release := make(chan struct{})
	defer close(release)
	c := newLocalCluster(t, impatient, func(cfg *Config) { cfg.Log = slog.New(hangingLog{slog.DiscardHandler, &hung, release}) })
	c.submit(oneNode(t))
	old := c.leader()
	c.waitForRoster("n1", c.node("n1"))
	c.checkReplaced(old, "it has been stalled")
}

// hangingLog holds up the first leader that logs a decision, until release is closed.
type hangingLog struct {
	slog.Handler
	hung    *atomic.Bool
	release chan struct{}
}

func (l hangingLog) Enabled(context.Context, slog.Level) bool { return true }
func (l hangingLog) WithAttrs([]slog.Attr) slog.Handler       { return l }

func (l hangingLog) Handle(_ context.Context, r slog.Record) error {
	if r.Message == "decision" && !l.hung.Swap(true) {
		<-l.release
	}
	return nil
}

// disk is a disk that can fail, or hang while mu is locked.
type disk struct {
	mu  sync.Mutex
	err error
}

func (d *disk) write() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.err
}

// newClusterWithDisks returns a cluster with fake disks, its leader, and the leader's disk.
func newClusterWithDisks(t *testing.T) (*testCluster, *member, *disk) {
	disks := map[string]*disk{}
	c := newLocalCluster(t, impatient, func(cfg *Config) {
		d := &disk{}
		disks[cfg.ID] = d
		cfg.beforeLedgerWrite = d.write
	})
	c.submit(oneNode(t))
	m := c.leader()
	return c, m, disks[m.cfg.ID]
}

// Raft does not notice that the leader's disk hangs.
func TestLeaderWhoseDiskHangsIsReplaced(t *testing.T) {
	c, old, disk := newClusterWithDisks(t)
	disk.mu.Lock()
	defer disk.mu.Unlock()
	c.waitForRoster("n1", c.node("n1"))
	c.checkReplaced(old, "its disk has not answered")
}

func TestLeaderWhoseDiskIsFullIsReplaced(t *testing.T) {
	testtool.Long(t)
	c, old, disk := newClusterWithDisks(t)
	disk.mu.Lock()
	disk.err = syscall.ENOSPC
	disk.mu.Unlock()
	c.waitForRoster("n1", c.node("n1"))
	c.checkReplaced(old, "no space left")
}

// Somebody holds the lock of the leader's metrics.jsonl: a backup, or a process that was stopped.
func TestLeaderWithALockedMetricsFileResigns(t *testing.T) {
	testtool.Long(t)
	c := newChangedCluster(t, impatient, nil, "c1", "c2", "c3")
	old := c.leader()
	c.submit(oneNode(t))
	n1 := c.node("n1")
	c.waitForRoster("n1", n1)
	lockFile(t, filepath.Join(old.cfg.OutputDir, "j."+old.coordinator().ledger.State().Jobs["j"].Submission+".jsonl"))
	n1.step(1)
	c.checkReplaced(old, "locked the file")
}

// The coordinators of carillon train share metrics.jsonl. If it is locked, they go on without it,
// and write it later.
func TestJobGoesOnWithALockedMetricsFile(t *testing.T) {
	testtool.Long(t)
	c := newLocalCluster(t, impatient)
	path := filepath.Join(c.dir, "metrics.jsonl")
	unlock := lockFile(t, path)
	n1 := c.node("n1")
	c.submit(oneNode(t))
	c.waitForRoster("n1", n1)

	n1.step(3)
	leader := c.statusSays("metrics: ", "locked the file")

	unlock()
	testtool.Until(t, "three lines", func() bool { return c.status().RecordedStep == 3 })
	if got := readSteps(t, path); !slices.Equal(got, []uint64{1, 2, 3}) {
		t.Errorf("the file holds steps %d", got)
	}
	if now := c.status().Leader.ID; now != leader {
		t.Errorf("%s has replaced %s, which would have served as well", now, leader)
	}
}

// lockFile creates a file and locks it until unlock is called, or the test ends.
func lockFile(t *testing.T, path string) (unlock func()) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return func() { f.Close() }
}

// What a revoked coordinator says of itself and of others must not change the leader.
func TestRevokedCoordinatorIsNotHeard(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	c := newTestCluster(t, pkitest.New(t), "c1", "c2", "c3")
	leader := c.members[c.cluster().Leader]
	next := map[string]string{"c1": "c2", "c2": "c3", "c3": "c1"}
	revoked := c.members[next[leader.cfg.ID]]
	isHeard := func() bool {
		return slices.ContainsFunc(leader.coordinator().otherReports(time.Now()), func(r report) bool {
			return r.ID == revoked.coordinator().voterID()
		})
	}

	testtool.Until(t, "the leader hears "+revoked.cfg.ID, isHeard)

	// VerbRevoke would also remove the coordinator, which then ends. One that is compromised would keep running.
	revocation := ledger.Entry{Revoke: &ledger.Revoke{Name: "coordinator/" + revoked.cfg.ID}}
	if err := leader.coordinator().ledger.Propose(t.Context(), revocation); err != nil {
		t.Fatal(err)
	}
	testtool.Until(t, "the leader hears no more of it", func() bool { return !isHeard() })
}

// The leader itself is revoked. The others elect another one, which a job's node obeys.
func TestRevokedLeaderIsReplaced(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	c := newTestCluster(t, pkitest.New(t), "c1", "c2", "c3")
	c.awaitReports()

	revoked := c.cluster().Leader
	if err := c.request(api.VerbRevoke, "coordinator/"+revoked, nil); err != nil {
		t.Fatal(err)
	}
	now := c.cluster()
	if now.Leader == revoked || slices.Contains(names(now.Coordinators), revoked) || !slices.Contains(now.Revoked, "coordinator/"+revoked) {
		t.Errorf("%s leads %v, and %v are revoked; want %s removed and revoked", now.Leader, now.Coordinators, now.Revoked, revoked)
	}

	n1 := c.node("n1")
	c.submit(wire.JobInfo{ID: "j", Spec: testSpec(t, func(s *job.Spec) { s.Nodes = 1 }), Identity: "ee", Steps: 20})
	c.waitForRoster("n1", n1)
}
