package coordinator

import (
	"fmt"
	"testing"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/schedule"
	"carillon/cluster/wire"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/train"
)

// samples returns the gauges of a coordinator, by "name" or "name{label=value}".
func samples(t *testing.T, c *member) map[string]float64 {
	t.Helper()
	g := NewGauges()
	g.Register(c.coordinator())
	families, err := g.registry.Gather()
	if err != nil {
		t.Fatal(err)
	}

	all := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			name := f.GetName()
			for _, l := range m.GetLabel() {
				name += fmt.Sprintf("{%s=%s}", l.GetName(), l.GetValue())
			}
			all[name] = m.GetGauge().GetValue()
		}
	}
	return all
}

// awaitSamples returns the first samples of the leader that have these values. It calls before for every attempt.
func (c *testCluster) awaitSamples(want map[string]float64, before func()) (got map[string]float64) {
	c.t.Helper()
	testtool.Until(c.t, fmt.Sprint(want), func() bool {
		before()
		got = samples(c.t, c.leader())
		for name, value := range want {
			if has, ok := got[name]; !ok || has != value {
				return false
			}
		}
		return true
	})
	return got
}

func TestMetricsOfQueueAndMachines(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, nil, "c1")
	machines := map[*wire.Control]wire.MachineHeartbeat{}
	for name, state := range map[string]string{"m1": "idle", "m2": "idle", "m3": "working"} {
		id := job.NewNodeID(name)
		machines[c.control(id)] = wire.MachineHeartbeat{ID: id, State: state, Offer: schedule.Offer{Kind: "cuda A10G"}}
	}
	beat := func() {
		for ctl, hb := range machines {
			c.sendMachineHeartbeat(ctl, hb)
		}
	}

	ids := []job.ID{"a", "b", "d"}
	for _, id := range ids {
		c.submit(wire.JobInfo{ID: id, Spec: testSpec(t, func(s *job.Spec) { s.Lanes, s.MinNodes = 6, 3 }), Steps: 30})
	}
	c.awaitSamples(map[string]float64{
		"carillon_jobs{state=queued}": 2, "carillon_jobs{state=waiting}": 1, "carillon_jobs{state=running}": 0,
		"carillon_machines{state=idle}": 2, "carillon_machines{state=working}": 1, "carillon_machines{state=failing}": 0,
		"carillon_steps{job_id=a}{owner=u}": 30, "carillon_steps{job_id=d}{owner=u}": 30, "carillon_wanted_machines{kind=cuda A10G}": 18,
	}, beat)

	for _, id := range ids {
		if err := c.request(api.VerbStop, api.StopRequest{Job: id, Discard: true}, nil); err != nil {
			t.Fatal(err)
		}
	}
	got := c.awaitSamples(map[string]float64{
		"carillon_jobs{state=queued}": 0, "carillon_jobs{state=waiting}": 0, "carillon_wanted_machines{kind=cuda A10G}": 0,
	}, beat)
	for _, id := range ids {
		if _, ok := got[fmt.Sprintf("carillon_steps{job_id=%s}{owner=u}", id)]; ok {
			t.Errorf("job %s has ended, and still has metrics", id)
		}
	}
}

func TestMetricsOfARunningJob(t *testing.T) {
	t.Parallel()
	c := newLocalCluster(t)
	nodes := []*fakeNode{c.node("n1"), c.node("n2"), c.node("n3")}
	c.submit(wire.JobInfo{ID: "j", Spec: testSpec(t, nil)})
	c.submit(wire.JobInfo{ID: "j", Identity: "ee", DataHash: "dd", BaseHash: "bb", Steps: 20, Store: c.dir})
	c.waitForRoster("n1 n2 n3", nodes...)

	first := record(1)
	first.Seconds = 2.5
	each(nodes, func(p *fakeNode) {
		p.set(func(hb *wire.NodeHeartbeat) { hb.Step, hb.Digest, hb.Records = 1, first.Digest, []train.Record{first} })
	})
	c.awaitSamples(map[string]float64{
		"carillon_step{job_id=j}{owner=u}": 1, "carillon_step_seconds{job_id=j}{owner=u}": 2.5,
		"carillon_loss{job_id=j}{owner=u}": first.Counters.MeanLoss(),
		"carillon_jobs{state=running}":     1,
	}, func() {})

	beforeSave := time.Now()
	nodes[0].save(1, true)
	c.awaitSamples(map[string]float64{"carillon_saved_step{job_id=j}{owner=u}": 1}, func() {})
	got := c.awaitSamples(map[string]float64{"carillon_leads": 1}, func() {})
	age := got["carillon_checkpoint_age_seconds{job_id=j}{owner=u}"]
	most := time.Since(beforeSave).Seconds()
	if age <= 0 || age > most {
		t.Errorf("the checkpoint is %f s old, and was saved within the last %f s", age, most)
	}
}
