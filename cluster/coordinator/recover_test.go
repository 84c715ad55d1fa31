package coordinator

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/backup"
	"carillon/cluster/ledger"
	"carillon/cluster/pki"
	"carillon/cluster/pki/pkitest"
	"carillon/cluster/wire"
	"carillon/internal/testtool"
	"carillon/objstore"
)

func (c *testCluster) awaitThreeVoters() {
	c.t.Helper()
	for name, m := range c.members {
		testtool.Until(c.t, name+" knows three voters", m.running)
	}
}

func (m *member) loseDisk() {
	m.stop()
	if err := os.RemoveAll(m.cfg.Dir); err != nil {
		m.cluster.t.Fatal(err)
	}
}

func (m *member) awaitExit(why string) {
	t := m.cluster.t
	t.Helper()

	testtool.Receive(t, m.done)
	if !strings.Contains(fmt.Sprint(m.err), why) {
		t.Fatalf("%s has ended with %v, want %q", m.cfg.ID, m.err, why)
	}
}

// recoverFrom does what carillon cluster coordinators recover --force and systemd do. store may be nil.
func (m *member) recoverFrom(store objstore.Store) {
	t := m.cluster.t
	t.Helper()

	testtool.Until(t, "the recovery", func() bool {
		found, _ := FindSources(t.Context(), m.cfg.Dir, store, m.cfg.Identity)
		return len(found) > 0 && Recover(m.cfg.Dir, found[0].State, found) == nil
	})
	m.awaitExit(errRecovering.Error())
	m.start()
}

// clusterWithHistory has a spent token, a job and a revocation, in all ledgers and in the backup.
func clusterWithHistory(t *testing.T) *testCluster {
	c := newTestCluster(t, pkitest.New(t), "c1", "c2", "c3")
	c.awaitThreeVoters()
	testtool.Until(t, "a spent token", func() bool {
		return c.leader().coordinator().redeem(pki.Token{ID: "t", Uses: 1}, JoinRequest{Machine: "m"}) == nil
	})
	c.submit(wire.JobInfo{ID: "kept"})
	if err := c.request(api.VerbRevoke, "user/bob", nil); err != nil {
		t.Fatal(err)
	}

	for _, m := range c.members {
		testtool.Until(t, "the backup and the replica", func() bool {
			found, _ := FindSources(t.Context(), "nowhere", c.store, m.cfg.Identity)
			return len(found) == 1 && len(found[0].State.Revoked) == 1 && len(m.coordinator().ledger.State().Revoked) == 1
		})
	}
	return c
}

func (c *testCluster) checkHistory() {
	c.t.Helper()
	c.awaitThreeVoters()
	c.members["c1"].stop() // The others must have received the state.

	if s := c.cluster(); !slices.Equal(s.Revoked, []string{"user/bob"}) || s.Tokens["t"] != 1 {
		c.t.Errorf("the cluster has the revocations %v and the tokens %v", s.Revoked, s.Tokens)
	}
	if s := c.status(); s.Job != "kept" || s.End != nil {
		c.t.Errorf("job %q is %s", s.Job, s.State)
	}
}

func TestLedgerIsRecoveredFromASurvivor(t *testing.T) {
	t.Parallel()
	c := clusterWithHistory(t)
	c.members["c2"].loseDisk()
	c.members["c3"].loseDisk()
	c.members["c2"].start()
	c.members["c3"].start()

	c.members["c1"].recoverFrom(nil)
	c.checkHistory()
}

// textDetector notices a text in a log.
type textDetector struct {
	text string
	seen atomic.Bool
}

func (w *textDetector) Write(line []byte) (int, error) {
	if strings.Contains(string(line), w.text) {
		w.seen.Store(true)
	}
	return len(line), nil
}

func TestLedgerIsRecoveredFromTheStore(t *testing.T) {
	t.Parallel()
	c := clusterWithHistory(t)
	for _, m := range c.members {
		m.loseDisk()
	}

	refusal := &textDetector{text: "the store has a backup"}
	for _, m := range c.members {
		m.cfg.Log = slog.New(slog.NewTextHandler(refusal, nil))
		m.start()
	}
	testtool.Until(t, "they refuse to start empty", func() bool {
		if len(c.members["c1"].opened) > 0 {
			t.Fatal("they have started with an empty ledger")
		}
		return refusal.seen.Load()
	})

	c.members["c1"].recoverFrom(c.store)
	testtool.Until(t, "the old backup is replaced", func() bool {
		found, _ := FindSources(t.Context(), "nowhere", c.store, c.members["c1"].cfg.Identity)
		return len(found) == 1 && len(found[0].State.Superseded) > 0
	})
	c.checkHistory()
}

func TestRecoveryDoesNotSplitAPartitionedCluster(t *testing.T) {
	t.Parallel()
	c := clusterWithHistory(t)

	m := c.members["c1"]
	waits := &textDetector{text: "the recovery waits"}
	m.coordinator() // Wait until the member has read its configuration.
	m.cfg.Log = slog.New(slog.NewTextHandler(waits, nil))
	c.members["c2"].stop()
	c.members["c3"].stop()
	m.recoverFrom(nil)
	testtool.Until(t, "it waits for the silent ones", waits.seen.Load)

	c.members["c2"].start()
	c.members["c3"].start()
	m.awaitExit("still has a ledger")
	m.start()
	c.checkHistory()
}

func TestTemporaryClusterIgnoresTheBackup(t *testing.T) {
	t.Parallel()
	c := newChangedCluster(t, func(cfg *Config) { cfg.Permanent = false }, nil, "c1")
	m := c.members["c1"]
	m.loseDisk()
	if err := backup.Write(t.Context(), c.store, nil, ledger.State{Version: ledger.Version}); err != nil {
		t.Fatal(err)
	}

	m.start()
	c.submit(wire.JobInfo{ID: "a"})
}

func TestProbes(t *testing.T) {
	t.Parallel()
	g := NewGauges()
	await := func(what string, ready int) {
		t.Helper()
		testtool.Until(t, what, func() bool {
			healthz := httptest.NewRecorder()
			readyz := httptest.NewRecorder()
			probe(g.whyUnhealthy)(healthz, nil)
			probe(g.whyUnready)(readyz, nil)
			return healthz.Code == http.StatusOK && readyz.Code == ready
		})
	}
	await("not ready before it has joined", http.StatusServiceUnavailable)

	c := newTestCluster(t, nil, "c1", "c2", "c3")
	g.Register(c.members["c1"].coordinator())
	await("ready", http.StatusOK)

	c.members["c2"].stop()
	c.members["c3"].stop()
	await("not ready without a majority", http.StatusServiceUnavailable)
}

func TestCoordinatorLeadsWhileTheStoreDoesNotOpen(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, nil, "c1")
	c.cluster()
	m := c.members["c1"]
	m.stop()

	m.cfg.StoreAddr = filepath.Join(t.TempDir(), "store")
	if err := os.WriteFile(m.cfg.StoreAddr, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	var err error
	if m.cfg.Store, err = OpenStore(t.Context(), m.cfg); err != nil {
		t.Fatal(err)
	}

	m.start()
	c.submit(wire.JobInfo{ID: "a"})
	c.statusSays("the ledger ", "cannot be backed up")

	if err := os.Remove(m.cfg.StoreAddr); err != nil {
		t.Fatal(err)
	}
	testtool.Until(t, "the errors have gone", func() bool { return len(c.status().Errors) == 0 })
}

// A user may put older backups back.
func TestTheNewestBackupIsChosen(t *testing.T) {
	store := &objstore.Mem{}
	for _, seconds := range []int64{2, 3, 1} {
		if err := backup.Write(t.Context(), store, nil, ledger.State{Version: ledger.Version, Clock: time.Unix(seconds, 0)}); err != nil {
			t.Fatal(err)
		}
	}

	if found, refused := FindSources(t.Context(), t.TempDir(), store, nil); len(found) != 3 || found[0].State.Clock.Unix() != 3 {
		t.Errorf("found %+v, and refused %v", found, refused)
	}
}

// The store was not mounted when the coordinator began a new ledger.
func TestBackupOfAnotherLedgerIsKept(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, nil, "c1")
	c.cluster()
	if err := backup.Write(t.Context(), c.store, nil, ledger.State{Version: ledger.Version, ID: "earlier"}); err != nil {
		t.Fatal(err)
	}

	c.submit(wire.JobInfo{ID: "a"})
	c.statusSays("the store has a backup of another ledger", "earlier")
	if keys, err := backup.List(t.Context(), c.store); len(keys) != 2 {
		t.Errorf("the store has %v, %v", keys, err)
	}
}
