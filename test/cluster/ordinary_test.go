package cluster

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"carillon/backend"
	"carillon/cluster/api"
	"carillon/run"
)

// This file has the troubles of ordinary hosts and networks: wrong addresses, outages and slow links.

func startOrdinary(t *testing.T) *chaos {
	if !*full {
		t.Skip("with -cluster only (make e2e SUITE=cluster)")
	}

	c := createChaos(t, manyPositions, nodeShare)
	c.devices = []string{"--devices", backend.Go}
	return c
}

// startNodeOn starts a node on a coordinator's host.
func (c *chaos) startNodeOn(coordinator, name string) {
	h := c.hosts[coordinator]
	h.cgroup = c.hosts[name].cgroup
	c.hosts[name] = h
	c.startNode(name)
}

// awaitStepOf waits for a new step of exactly these machines, and returns how long that took.
func (c *chaos) awaitStepOf(machines ...string) time.Duration {
	began := time.Now()
	before := c.last().Step

	c.poll(fmt.Sprint("a step of ", machines), func(s api.Status) bool {
		isMissing := func(name string) bool { return !c.trains(name) }
		isNew := s.Record != nil && s.Record.Step > before && s.Record.Roster == s.Roster.Number
		return isNew && s.Record.Nodes == len(machines) && !slices.ContainsFunc(machines, isMissing)
	})
	return time.Since(began)
}

// The machine with the wrong address is ready first. One of the healthy ones is a coordinator's, and the other is renumbered.
func TestAddresses(t *testing.T) {
	c := startOrdinary(t)
	c.startNodeWith("n1", nil, "--advertise", dockerIP)
	c.job = c.submitAs("alice", "endless", 1_000_000).process
	c.awaitStepOf("n1")

	c.startNodeOn("c1", "n2")
	c.startNode("n3")
	c.awaitStepOf("n2", "n3")
	c.awaitOutput("no answer from n1 at nats://"+dockerIP+":7402; on n1, .*--advertise", "jobs", "status")

	h := c.hosts["n3"]
	if err := h.net.renumber(h, 99); err != nil {
		t.Fatal(err)
	}
	c.poll("the new address", func(s api.Status) bool { return strings.Contains(fmt.Sprint(s.Roster.Members), subnet+"99:") })
	c.awaitStepOf("n2", "n3")
}

func TestOutages(t *testing.T) {
	const limit = 15 * time.Second

	c := startOrdinary(t)
	c.startNode("n1")
	c.startNode("n2")
	c.job = c.submitAs("alice", "endless", 1_000_000).process
	c.awaitStepOf("n1", "n2")

	for _, outage := range []time.Duration{time.Minute, 2 * time.Minute} {
		end := time.After(outage)
		c.connect("n2", link{cut: true})
		dropped := c.awaitStepOf("n1")

		<-end
		c.connect("n2", link{})
		back := c.awaitStepOf("n1", "n2")

		t.Logf("an outage of %v: a step without the machine after %.1f s, and with it %.1f s after the end",
			outage, dropped.Seconds(), back.Seconds())
		if max(dropped, back) > limit {
			t.Errorf("want at most %v", limit)
		}
	}
}

// The coordinators' hosts train too, so the gradients also delay raft.
func TestASlowLinkCausesNoTimeout(t *testing.T) {
	c := startOrdinary(t)
	for i, coordinator := range names(coordinatorNames) {
		c.startNodeOn(coordinator, names(nodeNames)[i])
		c.hosts[coordinator].net.limitCard(c.hosts[coordinator], deepQueue)
	}
	term := c.cluster.status().Leader.Term

	recipe := append(c.recipe("full"), "--set=compression=q32", "--set=max_steps=8")
	var out bytes.Buffer
	submit := []string{c.bin, "submit", "--wait", "--out", c.path("out"), "--set=nodes=3", "--set=min_nodes=3"}
	c.job = c.runLocal("submit", &out, append(submit, recipe...)...)
	c.await("the end", func() bool { return c.job.ended(0) })

	var res run.Run
	if err := json.Unmarshal(out.Bytes(), &res); err != nil {
		t.Fatalf("submit printed %q: %v", out.String(), err)
	}
	if now := c.cluster.status().Leader.Term; now != term {
		t.Errorf("raft's term has risen from %d to %d", term, now)
	}

	for name, p := range c.running {
		for _, trouble := range []string{"all-reduce failed", "no coordinator answers", " is lost", "stepping down"} {
			if strings.Contains(p.text(), trouble) {
				t.Errorf("%s has logged %q", name, trouble)
			}
		}
	}
}
