package upgrade

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"

	"carillon/cluster/backup"
	"carillon/cluster/client"
	"carillon/cluster/ledger"
	"carillon/cluster/pki"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/objstore/dir"
	"carillon/run"
	"carillon/train"
)

var coordinators = []string{"c1", "c2", "c3"}

// lastState returns the ledger as the commit's own program has computed it, which is in its last backup.
func lastState(p *project) ledger.State {
	t := p.t
	store := must(dir.Open(p.path("store")))(t)
	identity := must(pki.Load(pki.FilesIn(p.path("tls/c1"))))(t)

	var last ledger.State
	for _, key := range must(backup.List(t.Context(), store))(t) {
		if b := must(backup.Read(t.Context(), store, identity, key))(t); b.State.Revision > last.Revision {
			last = b.State
		}
	}
	if len(last.Jobs) != 5 {
		t.Fatalf("the backup has %d jobs, want 5", len(last.Jobs))
	}
	return last
}

// contents returns all files below a directory.
func contents(t *testing.T, root string) map[string]string {
	files := map[string]string{}
	err := filepath.WalkDir(root, func(path string, d os.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			files[path] = string(must(os.ReadFile(path))(t))
		}
		return err
	})
	return must(files, err)(t)
}

func TestLedgerHasTheStateThatItsProgramHad(t *testing.T) {
	for _, commit := range commits(t, "cluster") {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			p := unpack(t, commit, "cluster")
			before := contents(t, p.dir)
			want := lastState(p)

			for _, name := range coordinators {
				if snapshots := testtool.NamesIn(t, p.path(name+"/ledger/snapshots")); len(snapshots) == 0 {
					t.Errorf("%s has no snapshot", name)
				}

				// The clock and the machines change without a backup.
				got := must(ledger.ReadState(p.path(name + "/ledger")))(t)
				got.Clock = want.Clock
				got.Machines = want.Machines
				if a, b := must(got.Encode())(t), must(want.Encode())(t); string(a) != string(b) {
					t.Errorf("%s has the state\n%s\nwant\n%s", name, a, b)
				}
			}

			copies, _ := p.run("cluster", "coordinators", "recover", "--dir", "c1", "--store", "store", "--tls", "tls/c1")
			if strings.Count(copies, "open jobs: 3, revocations: 1, used tokens: 1") < 2 {
				t.Errorf("a recovery finds not both the directory and the backup:\n%s", copies)
			}
			if !reflect.DeepEqual(contents(t, p.dir), before) {
				t.Error("reading has changed a file")
			}

			p.run("cluster", "add", "team", "--users", "bob")
		})
	}
}

// moveVoters gives the coordinators other Raft addresses, with one more entry in each log. Those that they had may be in use.
func moveVoters(p *project, addrs []string) {
	t := p.t

	var voters raft.Configuration
	for i, name := range coordinators {
		id := ledger.VoterID(p.path(name + "/ledger"))
		voters.Servers = append(voters.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(addrs[i])})
	}

	for _, name := range coordinators {
		meta := &metadb.BoltMetaDB{}
		log := must(wal.Open(p.path(name+"/ledger/log"), wal.WithMetaStore(meta)))(t)

		termKey := []byte("CurrentTerm")
		entry := raft.Log{
			Index: must(log.LastIndex())(t) + 1,
			Term:  must(log.GetUint64(termKey))(t) + 1,
			Type:  raft.LogConfiguration,
			Data:  raft.EncodeConfiguration(voters),
		}
		if err := errors.Join(log.StoreLog(&entry), log.SetUint64(termKey, entry.Term), log.Close(), meta.Close()); err != nil {
			t.Fatal(err)
		}
	}
}

// startCoordinators starts today's coordinators with their old directories, and returns their addresses.
func startCoordinators(p *project) string {
	var hubs, rafts []string
	for ports := range slices.Chunk(testtool.FreePorts(p.t, 2*len(coordinators)), 2) {
		hubs = append(hubs, ports[0])
		rafts = append(rafts, ports[1])
	}
	moveVoters(p, rafts)

	all := strings.Join(hubs, ",")
	p.env = append(p.env, "CARILLON_COORDINATORS="+all)
	for i, name := range coordinators {
		p.background("coordinator", "--name", name, "--listen", hubs[i], "--coordinators", all,
			"--tls", "tls/"+name, "--dir", name, "--store", "store")
	}
	return all
}

func dial(p *project, hubs, bundle string) *client.Client {
	identity := must(pki.Load(pki.FilesIn(p.path(bundle))))(p.t)
	c := must(client.Dial(hubs, identity))(p.t)
	p.t.Cleanup(c.Close)
	return c
}

// checkStaysOut checks that every coordinator refuses a certificate.
func checkStaysOut(p *project, hubs, bundle string) {
	c := dial(p, hubs, bundle)

	testtool.Until(p.t, "the refusal of "+bundle, func() bool {
		ctx, cancel := context.WithTimeout(p.t.Context(), 500*time.Millisecond)
		defer cancel()

		_, err := c.Jobs(ctx)
		if err == nil {
			p.t.Fatalf("%s may list the jobs", bundle)
		}
		return strings.Count(err.Error(), "bad certificate") == len(coordinators)
	})
}

// storedDigests returns the digest of each step in the coordinators' metrics, by job and step.
func storedDigests(p *project, state ledger.State) map[job.ID]map[uint64]string {
	digests := map[job.ID]map[uint64]string{}
	for id := range state.Jobs {
		digests[id] = map[uint64]string{}
		for _, path := range must(filepath.Glob(p.path("c?/jobs/" + string(id) + ".*")))(p.t) {
			for _, m := range must(train.ReadMetrics(path))(p.t) {
				digests[id][m.Step] = m.Digest
			}
		}
	}
	return digests
}

func TestClusterGoesOn(t *testing.T) {
	for _, commit := range commits(t, "cluster") {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			p := unpack(t, commit, "cluster")
			p.moveFrom("/tmp/carillon-fixture-cluster", "runs")
			earlier := lastState(p)
			digests := storedDigests(p, earlier)
			hubs := startCoordinators(p)
			admin := dial(p, hubs, "team/admins/ops")
			must(admin.Await(t.Context()))(t)

			var queue []string
			for _, j := range must(admin.Jobs(t.Context()))(t) {
				queue = append(queue, fmt.Sprint(j.ID, " ", j.Owner, " ", j.State, " ", j.Priority))
			}
			want := []string{
				"finished@alice alice finished 0",
				"cancelled@alice alice stopped 0",
				"held@mallory mallory held 0",
				"running@alice alice queued 0",
				"queued@alice alice queued 2",
			}
			if !slices.Equal(queue, want) {
				t.Errorf("the queue is %q, want %q", queue, want)
			}

			checkStaysOut(p, hubs, "team/users/mallory")

			// The machine has no token, only its old certificate. Without a cache, it must read all from the old store.
			if err := os.RemoveAll(p.path("n1/cache")); err != nil {
				t.Fatal(err)
			}
			p.background("node", "--name", "n1", "--dir", "n1", "--devices", "go", "--spot", "off", "--offline")

			for _, id := range []job.ID{"queued@alice", "running@alice", "cancelled@alice", "finished@alice"} {
				checkJobFinishes(p, earlier.Jobs[id], digests[id])
			}

			if s := must(admin.Status(t.Context(), "held@mallory"))(t); s.State != job.Held || s.Step > 0 {
				t.Errorf("the revoked user's job is %s at step %d", s.State, s.Step)
			}
		})
	}
}

// checkJobFinishes waits for a job of the old ledger as its owner would, and checks its result.
func checkJobFinishes(p *project, earlier *ledger.Job, digests map[uint64]string) {
	t := p.t
	name, _ := earlier.ID.Split()
	runDir := filepath.Join("runs", string(name))
	asAlice := []string{"--tls", "team/users/alice"}

	_, messages := p.run(append([]string{"submit", runDir, "--resume", "--wait", "--backend", "go", "--offline"}, asAlice...)...)

	r := must(run.Open(p.path(runDir)))(t)
	curve := must(r.Curve())(t)
	saved := earlier.SavedStep()
	if r.State != job.Finished || r.AdapterSHA256 == "" || r.Identity != earlier.Info.Identity || uint64(len(curve)) != earlier.Info.Steps {
		t.Fatalf("%s is %s with %d steps and the identity %s:\n%s", name, r.State, len(curve), r.Identity, messages)
	}

	for _, m := range curve[:saved] {
		if m.Digest != digests[m.Step] {
			t.Errorf("%s has another digest than before in step %d, which was saved", name, m.Step)
		}
	}

	// Whoever looks at the job learns whether two versions have trained it.
	spec := must(recipe.DecodeSpec(earlier.Info.Spec))(t)
	hasOtherBits := recipe.CheckVersion(spec, earlier.Info.Identity, earlier.Info.BaseHash, earlier.Info.DataHash) != nil
	isUpgraded := hasOtherBits && saved < earlier.Info.Steps

	sentence := fmt.Sprintf("continues after step %d under carillon", saved)
	status, _ := p.run(append([]string{"jobs", "status", string(name)}, asAlice...)...)
	isRecorded := slices.ContainsFunc(r.Lineage.Forks, func(f run.Fork) bool { return f.IsUpgrade() && f.Step == saved })

	if strings.Contains(status, sentence) != isUpgraded || strings.Contains(messages, sentence) != isUpgraded || isRecorded != isUpgraded {
		t.Errorf("%s: want an upgrade: %v; the run has %+v\nthe status is\n%s\nthe run has said\n%s",
			name, isUpgraded, r.Lineage.Forks, status, messages)
	}
}
