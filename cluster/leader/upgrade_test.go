package leader

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/train"
	"carillon/train/roster"
)

// killedUnderOtherVersion returns a leader whose ledger has a job that another version was training when all its processes were
// killed. Step 2 is in the ledger, but not yet in HEAD, and step 3 is only in the metrics.
func killedUnderOtherVersion(t *testing.T) (*Leader, *alone) {
	a := &alone{}
	l := newLeader(a, t.TempDir())
	info := submission(t, "j", "")
	hash := strings.Repeat("e", 64)

	size := checkpoint.StateSize(10)
	chunk, err := checkpoint.PutChunk(t.Context(), l.cfg.Store, "j", 0, 2, make([]byte, size))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := checkpoint.Claim(t.Context(), l.cfg.Store, "j", checkpoint.Head{Ledger: "l", Term: 1}); err != nil {
		t.Fatal(err)
	}

	for _, e := range []ledger.Entry{
		{Ledger: "l", Submit: &ledger.Submit{
			ID: "earlier", Spec: info.Spec, Identity: hash, BaseHash: hash, DataHash: hash, Steps: info.Steps, Params: info.Params,
		}},
		{Claim: &ledger.Claim{Incarnation: 1}},
		{Fingerprint: &ledger.Fingerprint{Hash: "aa", DeviceSettings: &job.DeviceSettings{BF16: true}}},
		{Roster: &roster.Roster{Number: job.RosterNumber{Incarnation: 1, Count: 1}, Members: []roster.Member{{ID: "n1-old", Name: "n1"}}}},
		{Checkpoint: &ledger.Checkpoint{
			Name: checkpoint.Name(0, 2), Step: 2, Digest: hash, Size: size, Chunks: []checkpoint.Chunk{{SHA256: chunk, Size: size}},
		}},
	} {
		e.Job = "j"
		if err := a.Propose(t.Context(), e); err != nil {
			t.Fatal(err)
		}
	}

	lines := `{"step":1}` + "\n" + `{"step":2}` + "\n" + `{"step":3}` + "\n"
	if err := os.WriteFile(l.metricsPath(a.State().Jobs["j"]), []byte(lines), 0o644); err != nil {
		t.Fatal(err)
	}
	return l, a
}

func TestJobOfAnotherVersionContinuesAfterItsLastCheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, a := killedUnderOtherVersion(t)
		runUntilCleanup(t, l)
		time.Sleep(time.Second)

		status, err := l.Status("j")
		if err != nil || len(status.Upgrades) != 1 || status.Upgrades[0].Step != 2 {
			t.Fatalf("the status has the upgrades %v (%v), want one after step 2", status.Upgrades, err)
		}
		if m, err := checkpoint.Latest(t.Context(), l.cfg.Store, "j"); err != nil || m.Step != 2 || m.Fingerprint != "aa" {
			t.Errorf("HEAD has step %d with the fingerprint %q (%v), want step 2 as the other version had it", m.Step, m.Fingerprint, err)
		}
		if lines, err := train.ReadMetrics(l.metricsPath(a.State().Jobs["j"])); err != nil || len(lines) != 2 {
			t.Errorf("the metrics have %d steps (%v), want the 2 that are saved", len(lines), err)
		}

		if reply := l.Heartbeat(wire.NodeHeartbeat{Job: "j", ID: "n1-old", Submission: "earlier", Ready: true}); !reply.Over {
			t.Error("a node of the other version may go on")
		}

		hb := wire.NodeHeartbeat{Job: "j", ID: job.NewNodeID("n1")}
		info := l.Heartbeat(hb).Job
		if info == nil || info.CheckVersion() != nil || info.DeviceSettings == nil || !info.DeviceSettings.BF16 {
			t.Fatalf("a new node gets %+v, want a job of this version with the earlier device settings", info)
		}

		hb.Ready = true
		hb.Step = 2
		hb.Fingerprint = "bb"
		for range 3 {
			l.Heartbeat(hb)
			synctest.Wait()
		}
		if j := a.State().Jobs["j"]; !j.Roster.Has(hb.ID) || j.Fingerprint.Hash != "bb" || j.Mixed {
			t.Errorf("the roster is %v with the fingerprint %q, want the new node with its own", j.Roster, j.Fingerprint.Hash)
		}
	})
}

func TestResumingAJobOfAnotherVersionForgetsItsFingerprint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, a := killedUnderOtherVersion(t)
		if err := a.Propose(t.Context(), ledger.Entry{Job: "j", End: &ledger.End{Step: 2, Stopped: "cancelled"}}); err != nil {
			t.Fatal(err)
		}
		runUntilCleanup(t, l)

		earlier := a.State().Jobs["j"].Info
		var spec job.Spec
		if err := json.Unmarshal(earlier.Spec, &spec); err != nil {
			t.Fatal(err)
		}
		saved := recipe.Saved{Identity: earlier.Identity, BaseHash: earlier.BaseHash, DataHash: earlier.DataHash, Step: 2}
		spec, err := recipe.Upgrade(spec, saved)
		if err != nil {
			t.Fatal(err)
		}
		if err := l.Submit(User{}, wire.JobInfo{ID: "j", Spec: spec.Encode(), Identity: earlier.Identity}); err != nil {
			t.Fatal(err)
		}

		if j := a.State().Jobs["j"]; j.Fingerprint.Hash != "" || j.DeviceSettings() == nil {
			t.Errorf("the fingerprint is %q, the device settings %v; want only the settings", j.Fingerprint.Hash, j.DeviceSettings())
		}
		if lines, err := train.ReadMetrics(l.metricsPath(a.State().Jobs["j"])); err != nil || len(lines) != 2 {
			t.Errorf("the metrics have %d steps (%v), want the 2 that are saved", len(lines), err)
		}
	})
}
