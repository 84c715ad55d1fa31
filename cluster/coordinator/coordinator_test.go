package coordinator

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"carillon/checkpoint"
	"carillon/cluster/api"
	"carillon/cluster/wire"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/objstore"
)

func TestMain(m *testing.M) {
	if cfg := os.Getenv(childEnv); cfg != "" {
		if err := runAsChild(cfg); err != nil {
			fmt.Fprintln(os.Stderr, "coordinator:", err)
			os.Exit(1)
		}
		return
	}
	testtool.Overlap(24)

	// Raft abandons the futures that are queued at its shutdown, and nothing can end a wait for one.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("carillon/cluster/ledger.(*Ledger).await.func1"))
}

// The whole life of a job: it starts, loses a node and the leader, lets a node join,
// saves and ends. metrics.jsonl then holds each step once, in order.
func TestJobOutlivesANodeAndTheLeader(t *testing.T) {
	t.Parallel()
	c := newLocalCluster(t)
	n1 := c.node("n1")
	n2 := c.node("n2")
	n3 := c.node("n3")
	n4 := c.node("n4", func(hb *wire.NodeHeartbeat) { hb.JoinAfter = 12 })
	c.submit(wire.JobInfo{ID: "j", Spec: testSpec(t, nil)})
	c.submit(wire.JobInfo{ID: "j", Identity: "ee", DataHash: "dd", BaseHash: "bb", Steps: 20, Store: c.dir})
	c.waitForRoster("n1 n2 n3", n1, n2, n3)
	all := []*fakeNode{n1, n2, n3}
	each(all, func(p *fakeNode) { p.step(5) })
	n2.save(5, true)
	testtool.Until(t, "step 5 is saved", func() bool { return n1.last().SavedStep == 5 })

	n2.kill()
	c.waitForRoster("n1 n3", n1, n3)
	all = []*fakeNode{n1, n3}
	each(all, func(p *fakeNode) { p.step(10) })

	c.leader().stop()
	if st := c.status(); st.SavedStep != 5 && st.SavedStep != 0 {
		t.Errorf("the new leader says that step %d is saved", st.SavedStep)
	}
	each(all, func(p *fakeNode) { p.step(12) })
	c.waitForRoster("n1 n3 n4", n1, n3, n4)
	all = append(all, n4)
	each(all, func(p *fakeNode) {
		p.step(20)
		p.set(func(hb *wire.NodeHeartbeat) { hb.Finished = true })
	})
	n3.save(20, true)
	testtool.Until(t, "the end", func() bool { return c.status().State == job.Finished })

	st := c.status()
	if st.SavedStep != 20 || st.End.Step != 20 || len(st.Errors) > 0 || len(st.Rosters) != 3 {
		t.Errorf("status %+v", st)
	}
	if got := readSteps(t, filepath.Join(c.dir, "metrics.jsonl")); len(got) != 20 || !slices.IsSorted(got) || got[19] != 20 {
		t.Errorf("metrics.jsonl holds steps %d", got)
	}
	m, err := checkpoint.Latest(t.Context(), c.store, "j")
	if err != nil || m.Step != 20 || m.DataHash != "dd" || m.Digest != digestAt(20) {
		t.Errorf("the newest checkpoint is %+v, %v", m, err)
	}
	testtool.Until(t, "all are told to end", func() bool { return n1.last().Over && n4.last().Over })
}

// If the node that should store a chunk does not, another holder of the state is asked.
func TestHolderIsAskedForAMissingChunk(t *testing.T) {
	t.Parallel()
	c := newLocalCluster(t)
	n1 := c.node("n1")
	n2 := c.node("n2")
	n3 := c.node("n3")
	c.submit(wire.JobInfo{ID: "j", Spec: testSpec(t, nil), Identity: "ee", Steps: 20})
	c.waitForRoster("n1 n2 n3", n1, n2, n3)

	each([]*fakeNode{n1, n2, n3}, func(p *fakeNode) {
		p.step(5)
		p.save(5, false)
	})
	var holder *fakeNode
	testtool.Until(t, "a holder is asked", func() bool {
		for _, p := range []*fakeNode{n1, n2, n3} {
			if a := p.last(); a.WantStep == 5 && slices.Equal(a.WantChunks, []int{0}) {
				holder = p
			}
		}
		return holder != nil
	})

	holder.save(5, true)
	testtool.Until(t, "step 5 is saved", func() bool { return n1.last().SavedStep == 5 })
}

func TestDrillHoldsRankZeroAndKillsTheLeader(t *testing.T) {
	t.Parallel()
	c := newLocalCluster(t)
	n1 := c.node("n1")
	drills, err := job.ParseDrills("kill=coordinator@3,join=n2@4")
	if err != nil {
		t.Fatal(err)
	}
	c.submit(wire.JobInfo{ID: "j", Spec: testSpec(t, func(s *job.Spec) { s.Nodes = 1 }), Identity: "ee", Steps: 20, Drills: drills})
	c.waitForRoster("n1", n1)

	old := c.leader()
	n1.step(2) // Step 3 is now under way.
	testtool.Until(t, "the leader dies", func() bool {
		select {
		case <-old.done:
			return true
		default:
			return false
		}
	})

	n1.step(4)
	n1.set(func(hb *wire.NodeHeartbeat) { hb.Holding = 4 })
	testtool.Until(t, "rank 0 is held", func() bool {
		a := n1.last()
		return a.HoldAfter == 4 && a.Hold
	})

	n2 := c.node("n2", func(hb *wire.NodeHeartbeat) { hb.JoinAfter = 4 })
	testtool.Until(t, "rank 0 may go on", func() bool {
		a := n1.last()
		return a.HoldAfter == 4 && !a.Hold
	})
	c.waitForRoster("n1 n2", n1, n2)
	if st := c.status(); !slices.Equal(st.Fired, drills) || st.Leader.ID == old.cfg.ID {
		t.Errorf("fired %v under leader %s", st.Fired, st.Leader.ID)
	}
}

func TestStopEndsTheJobAndASubmissionReopensIt(t *testing.T) {
	t.Parallel()
	c := newLocalCluster(t)
	info := wire.JobInfo{ID: "j", Spec: testSpec(t, func(s *job.Spec) { s.Nodes = 1 }), Identity: "ee", Steps: 20}
	n1 := c.node("n1")
	c.submit(info)
	c.waitForRoster("n1", n1)

	n1.step(3)
	if err := c.request(api.VerbStop, api.StopRequest{Reason: "Ctrl-C"}, nil); err != nil {
		t.Fatal(err)
	}
	testtool.Until(t, "rank 0 is told", func() bool { return n1.last().Stop })
	n1.step(4)
	n1.set(func(hb *wire.NodeHeartbeat) { hb.Finished = true })
	n1.save(4, true)
	testtool.Until(t, "the end", func() bool { return c.status().State == job.Stopped })

	n1.kill()
	c.submit(info)
	n1 = c.node("n1", func(hb *wire.NodeHeartbeat) { hb.Step, hb.Digest = 4, digestAt(4) })
	c.waitForRoster("n1", n1)
	if st := c.status(); st.State != job.Running || st.SavedStep != 4 || st.Roster.Number.Count != 2 {
		t.Errorf("status %+v", st)
	}
}

func TestUnfitNodesAreRefused(t *testing.T) {
	t.Parallel()
	c := newLocalCluster(t)
	n1 := c.node("n1")
	n2 := c.node("n2")
	c.submit(wire.JobInfo{ID: "j", Spec: testSpec(t, func(s *job.Spec) { s.Nodes = 2 }), Identity: "ee", Steps: 20})
	c.waitForRoster("n1 n2", n1, n2)

	for want, change := range map[string]func(*wire.NodeHeartbeat){
		"give different bits":              func(hb *wire.NodeHeartbeat) { hb.Fingerprint, hb.Host = "bb", "there" },
		"job's recipe, base model or data": func(hb *wire.NodeHeartbeat) { hb.Identity = "ff" },
		"cluster trains job j,":            func(hb *wire.NodeHeartbeat) { hb.Job = "k" },
	} {
		p := c.node("odd", change)
		testtool.Until(t, want, func() bool { return strings.Contains(p.last().Refused, want) })
		p.set(func(hb *wire.NodeHeartbeat) { hb.Error = "refused" })
		p.kill()
	}
	if st := c.status(); st.State != job.Running || len(st.Roster.Members) != 2 {
		t.Errorf("status %+v", st)
	}

	if err := c.request(api.VerbSubmit, wire.JobInfo{ID: "j", Identity: "ff"}, nil); err == nil ||
		!strings.Contains(err.Error(), "a different identity") {
		t.Errorf("another identity: err = %v", err)
	}
	if err := c.request(api.VerbSubmit, wire.JobInfo{ID: "k"}, nil); err == nil || !strings.Contains(err.Error(), "start others") {
		t.Errorf("another job: err = %v", err)
	}
}

func TestJobFailsOnTwoDigests(t *testing.T) {
	t.Parallel()
	c := newLocalCluster(t)
	n1 := c.node("n1")
	n2 := c.node("n2")
	c.submit(wire.JobInfo{ID: "j", Spec: testSpec(t, func(s *job.Spec) { s.Nodes = 2 }), Identity: "ee", Steps: 20})
	c.waitForRoster("n1 n2", n1, n2)

	n1.step(1)
	n2.set(func(hb *wire.NodeHeartbeat) { hb.Step, hb.Digest = 1, digestAt(9) })
	testtool.Until(t, "the job fails", func() bool { return c.status().State == job.Failed })
	if st := c.status(); !strings.Contains(st.End.Error, "has digest") {
		t.Errorf("the job ended with %q", st.End.Error)
	}
	testtool.Until(t, "the other node is told to end", func() bool { return n1.last().Over })
}

func TestOpenRefusesATakenPort(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()

	ps := peers(t, 1)
	for _, p := range []Peer{{"c1", taken.Addr().String(), ps[0].NATS}, {"c1", ps[0].Raft, taken.Addr().String()}} {
		_, err := Open(t.Context(), Config{
			ID: "c1", Peers: []Peer{p}, Dir: t.TempDir(), Store: &objstore.Mem{}, OutputDir: t.TempDir(), Log: quiet,
		})
		if err == nil || !strings.Contains(err.Error(), "in use") {
			t.Errorf("err = %v", err)
		}
	}

	if _, err := Open(t.Context(), Config{ID: "x", Peers: ps, Log: quiet}); err == nil || errors.Is(err, context.Canceled) {
		t.Errorf("a coordinator that is not one of its peers: err = %v", err)
	}
}

// A node that fails together with a member is kept out for a while. The node and the users
// learn which address does not answer.
func TestNodeKeptOutIsToldWhy(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	c := newLocalCluster(t)
	n1 := c.node("n1")
	n2 := c.node("n2")
	c.submit(wire.JobInfo{ID: "j", Spec: testSpec(t, func(s *job.Spec) { s.Nodes = 2 }), Steps: 20})
	c.waitForRoster("n1 n2", n1, n2)

	for range 2 {
		n1.set(func(hb *wire.NodeHeartbeat) { hb.Failed, hb.Suspects = true, []job.NodeID{n2.now().ID} })
		testtool.Until(t, "another roster", func() bool { return !n1.now().Failed })
	}
	c.waitForRoster("n1", n1)

	testtool.Until(t, "n2 is told why", func() bool {
		return strings.Contains(n2.last().KeptOut, "n1 gets no answer from n2 at nats://127.0.0.1:1")
	})
	for _, n := range c.status().Nodes {
		if (n.KeptOut != "") != (n.Name == "n2") {
			t.Errorf("the status of %s says it is kept out because of %q", n.Name, n.KeptOut)
		}
	}
}
