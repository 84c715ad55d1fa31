package coordinator

import (
	"testing"

	"carillon/checkpoint"
	"carillon/cluster/wire"
	"carillon/internal/testtool"
	"carillon/job"
)

// A node with a certificate that never trained the job reports another digest, records, an
// evaluation, and a whole checkpoint of the last step, which it has stored.
func TestAStrangerCannotEndOrReplaceTheJob(t *testing.T) {
	t.Parallel()
	c := newLocalCluster(t)
	n1 := c.node("n1")
	c.submit(wire.JobInfo{ID: "j", Spec: testSpec(t, func(s *job.Spec) { s.Nodes, s.MaxNodes = 1, 1 }), Identity: "ee", Steps: 20})
	c.waitForRoster("n1", n1)
	n1.step(3)
	testtool.Until(t, "step 3", func() bool { return c.status().RecordedStep == 3 })

	stranger := c.node("odd", func(hb *wire.NodeHeartbeat) { hb.Step, hb.Digest = 3, digestAt(99) })
	stranger.save(20, true)
	stranger.set(func(hb *wire.NodeHeartbeat) {
		hb.Step = 20
		hb.Finished = true
		hb.Error = "the end"
		hb.Records = append(hb.Records, record(4), record(20))
		hb.Eval = &checkpoint.Eval{Step: 20}
	})
	testtool.Until(t, "its reports are refused", func() bool { return c.leader().coordinator().hub.Refused() > 5 })

	n1.step(5)
	n1.save(5, true)
	testtool.Until(t, "step 5 is saved", func() bool { return n1.last().SavedStep == 5 })
	if st := c.status(); st.State != job.Running || st.Step != 5 || st.RecordedStep > 5 || st.Record.Step != 5 {
		t.Errorf("status %+v", st)
	}
	if m, err := checkpoint.Latest(t.Context(), c.store, "j"); err != nil || m.Step != 5 {
		t.Errorf("HEAD names step %d, %v; want 5", m.Step, err)
	}
}

// The chunks of a leaving node count, even if it stores them after the others have gone on without it.
func TestTheLastChunksOfALeaverCount(t *testing.T) {
	t.Parallel()
	c := newLocalCluster(t)
	n1 := c.node("n1")
	n2 := c.node("n2")
	c.submit(wire.JobInfo{ID: "j", Spec: testSpec(t, func(s *job.Spec) { s.Nodes = 2 }), Identity: "ee", Steps: 20})
	c.waitForRoster("n1 n2", n1, n2)

	each([]*fakeNode{n1, n2}, func(p *fakeNode) { p.step(5) })
	n2.set(func(hb *wire.NodeHeartbeat) { hb.Leaving = true })
	c.waitForRoster("n1", n1)
	c.leader().stop() // The next leader has only the ledger.
	n2.save(5, true)
	testtool.Until(t, "step 5 is saved", func() bool { return n1.last().SavedStep == 5 })
}

// A node is told if it is on a roster that the coordinators have never made.
func TestTheLeaderKnowsItsRosters(t *testing.T) {
	t.Parallel()
	c := newLocalCluster(t)
	n1 := c.node("n1")
	c.submit(wire.JobInfo{ID: "j", Spec: testSpec(t, func(s *job.Spec) { s.Nodes = 1 }), Identity: "ee", Steps: 20})
	c.waitForRoster("n1", n1)
	if n1.last().Foreign {
		t.Error("the leader does not know its own roster")
	}
	n1.set(func(hb *wire.NodeHeartbeat) { hb.Roster = job.RosterNumber{Incarnation: 9, Count: 9} })
	testtool.Until(t, "the leader says that it is foreign", func() bool { return n1.last().Foreign })
}
