package coordinator

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"carillon/checkpoint"
	"carillon/cluster/api"
	"carillon/cluster/wire"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/objstore"
)

// loseChunk makes a node report the only chunk of a state, which is not in the store.
func (p *fakeNode) loseChunk(step uint64) {
	p.save(step, false)
	state := fmt.Appendf(nil, "state of step %d", step)
	p.set(func(hb *wire.NodeHeartbeat) {
		chunk := hb.Chunks[0]
		chunk.Index, chunk.SHA256 = 0, objstore.SHA256(state)
		hb.Chunks = append(slices.Clone(hb.Chunks), chunk)
	})
}

func (c *testCluster) untilSaved(step uint64) {
	c.t.Helper()
	testtool.Until(c.t, fmt.Sprintf("step %d is saved", step), func() bool { return c.status().SavedStep == step })
}

// A chunk is lost after a node has stored it. The next checkpoint is saved all the same. If the
// last one loses a chunk, a node that has the state stores it again, and the job ends.
func TestMissingChunkDoesNotStopSaving(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	c := newLocalCluster(t)
	n1 := c.node("n1")
	n2 := c.node("n2")
	c.submit(wire.JobInfo{ID: "j", Spec: testSpec(t, func(s *job.Spec) { s.Nodes = 2 }), Identity: "ee", Steps: 20})
	c.waitForRoster("n1 n2", n1, n2)

	all := []*fakeNode{n1, n2}
	each(all, func(p *fakeNode) {
		p.step(5)
		p.loseChunk(5)
	})
	testtool.Until(t, "the error is shown", func() bool {
		return strings.Contains(fmt.Sprint(c.status().Errors), "chunks [0] are not stored")
	})
	each(all, func(p *fakeNode) {
		p.step(10)
		p.save(10, true)
	})
	c.untilSaved(10)

	each(all, func(p *fakeNode) {
		p.step(20)
		p.loseChunk(20)
		p.set(func(hb *wire.NodeHeartbeat) { hb.Finished = true })
	})
	var holder *fakeNode
	testtool.Until(t, "a holder is asked", func() bool {
		i := slices.IndexFunc(all, func(p *fakeNode) bool {
			a := p.last()
			return a.WantStep == 20 && slices.Equal(a.WantChunks, []int{0})
		})
		if i >= 0 {
			holder = all[i]
		}
		return i >= 0
	})
	holder.save(20, true)
	testtool.Until(t, "the end", func() bool { return c.status().State == job.Finished })
}

// The only node that had a state dies after the store has lost a chunk of it. The checkpoint
// is given up, and a node that starts from the one before saves earlier steps.
func TestCheckpointThatNobodyHasIsGivenUp(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, nil, "c1")
	n1 := c.node("n1")
	c.submit(wire.JobInfo{ID: "j", Spec: testSpec(t, func(s *job.Spec) { s.Nodes = 1 }), Identity: "ee", Steps: 20})
	c.waitForRoster("n1", n1)

	n1.step(5)
	n1.save(5, true)
	c.untilSaved(5)

	n1.step(15)
	n1.loseChunk(15)
	testtool.Until(t, "the checkpoint is in the ledger", func() bool { return c.savedInLedger() == 15 })
	n1.kill()
	testtool.Until(t, "it is given up", func() bool { return c.savedInLedger() == 5 })

	n2 := c.node("n2", func(hb *wire.NodeHeartbeat) { hb.Step, hb.Digest = 5, digestAt(5) })
	c.waitForRoster("n2", n2)
	n2.step(8)
	n2.save(8, true)
	c.untilSaved(8)
}

// savedInLedger returns the step of the job's newest complete checkpoint.
func (c *testCluster) savedInLedger() uint64 {
	c.t.Helper()
	var jobs []api.JobSummary
	if err := c.request(api.VerbJobs, nil, &jobs); err != nil {
		c.t.Fatal(err)
	}
	return jobs[0].SavedStep
}

// savedTwice runs a cluster's job to step 8, with checkpoints of steps 4 and 8.
func savedTwice(t *testing.T) (*testCluster, *fakeNode, wire.JobInfo) {
	c := newTestCluster(t, nil, "c1")
	info := wire.JobInfo{ID: "j", Spec: testSpec(t, func(s *job.Spec) { s.Nodes = 1 }), Identity: "ee", Steps: 20}
	c.submit(info)
	n1 := c.node("n1")
	c.waitForRoster("n1", n1)
	for _, step := range []uint64{4, 8} {
		n1.step(step)
		n1.save(step, true)
		c.untilSaved(step)
	}
	return c, n1, info
}

func (c *testCluster) restore(step uint64) {
	c.t.Helper()
	m, err := checkpoint.Find(c.t.Context(), c.store, "j", checkpoint.Name(0, step))
	if err != nil {
		c.t.Fatal(err)
	}
	if err := checkpoint.RestoreTo(c.t.Context(), c.store, m); err != nil {
		c.t.Fatal(err)
	}
}

// checkGoesOnFrom4 checks that the job went back, and that a new node can train and save.
func (c *testCluster) checkGoesOnFrom4() {
	c.t.Helper()
	c.untilSaved(4)
	n2 := c.node("n2", func(hb *wire.NodeHeartbeat) { hb.Step, hb.Digest, hb.Generation = 4, digestAt(4), 1 })
	c.waitForRoster("n2", n2)
	if s := c.status(); !strings.Contains(fmt.Sprint(s.Errors), "4 STEPS ARE LOST") || s.Generation != 1 || s.Step != 4 {
		c.t.Errorf("status %+v", s)
	}
	n2.step(6)
	n2.save(6, true)
	c.untilSaved(6)
}

// A user restores an older checkpoint of a job that a cluster knows. The cluster goes on from
// there: whether the job has ended, waits for nodes, or trains.
func TestClusterGoesOnFromARestoredCheckpoint(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	t.Run("ended", func(t *testing.T) {
		c, n1, info := savedTwice(t)
		n1.set(func(hb *wire.NodeHeartbeat) { hb.Finished = true })
		if err := c.request(api.VerbStop, api.StopRequest{Reason: "enough"}, nil); err != nil {
			t.Fatal(err)
		}
		testtool.Until(t, "the end", func() bool { return c.status().State == job.Stopped })
		n1.kill()
		c.restore(4)
		c.submit(info)
		c.checkGoesOnFrom4()
	})

	t.Run("waiting", func(t *testing.T) {
		c, n1, _ := savedTwice(t)
		n1.kill()
		c.restore(4)
		c.checkGoesOnFrom4()
	})

	t.Run("training", func(t *testing.T) {
		c, n1, _ := savedTwice(t)
		c.restore(4)
		testtool.Until(t, "the node is told to start again", func() bool { return n1.last().Over })
		n1.kill()
		c.checkGoesOnFrom4()
	})
}

// All nodes die, and the newest checkpoint is damaged. The leader finds the newest intact one.
func TestClusterGoesBackFromADamagedCheckpoint(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	c, n1, _ := savedTwice(t)
	n1.kill()

	m, err := checkpoint.Find(t.Context(), c.store, "j", checkpoint.Name(0, 8))
	if err != nil {
		t.Fatal(err)
	}
	chunk := fmt.Sprintf("j/%s/%s", m.Name(), m.Chunks[0].SHA256)
	if err := c.store.Remove(t.Context(), chunk); err != nil {
		t.Fatal(err)
	}
	if err := c.store.PutIfAbsent(t.Context(), chunk, strings.NewReader("rust"), 4); err != nil {
		t.Fatal(err)
	}

	n2 := c.node("n2", func(hb *wire.NodeHeartbeat) { hb.DamagedStep = 8 })
	testtool.Until(t, "the node is told to start again", func() bool { return n2.last().Over })
	n2.kill()
	c.checkGoesOnFrom4()
}

// The job is resumed elsewhere, so it ends in the cluster. Later it comes back.
func TestJobComesBackFromAnotherRun(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	c, n1, info := savedTwice(t)
	other, err := checkpoint.Claim(t.Context(), c.store, "j", checkpoint.Head{Ledger: "another", Term: 1})
	if err != nil {
		t.Fatal(err)
	}
	testtool.Until(t, "the end here", func() bool { return c.status().State == job.Failed })
	if s := c.status(); !strings.Contains(s.End.Error, "another run has claimed") {
		t.Errorf("it ended with %q", s.End.Error)
	}

	n1.kill()
	c.submit(info)
	n2 := c.node("n2", func(hb *wire.NodeHeartbeat) { hb.Step, hb.Digest = 8, digestAt(8) })
	c.waitForRoster("n2", n2)
	if s := c.status(); uint64(s.Roster.Number.Incarnation) <= other.Incarnation || s.SavedStep != 8 {
		t.Errorf("roster %v, saved step %d; the other run had incarnation %d", s.Roster.Number, s.SavedStep, other.Incarnation)
	}
}
