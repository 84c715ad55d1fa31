package cluster

import (
	"slices"
	"strings"
	"time"

	"carillon/cluster/api"
	"carillon/model/backend"
)

// deviceFaults take long, and need the fake GPU. Each lasts until the cluster has dealt with it.
var deviceFaults = []fault{
	{hangsName, youngJob, hangDevice},
	{slowName, youngJob, slowDown},
}

const (
	hangsName = "a device hangs"
	slowName  = "a machine is five times slower"
)

// youngJob returns a node if all train without a fault, and the job has most of its steps before it.
func youngJob(c *chaos) []string {
	if now := c.last(); 2*now.Step > now.Steps || len(c.active)+c.bobsMachines() > 0 || len(now.Roster.Members) < len(names(nodeNames)) {
		return nil
	}
	return oneNode(c)
}

// awaitsDeviceFaults reports whether other faults and jobs must wait, because youngJob would rarely find a quiet cluster.
func (c *chaos) awaitsDeviceFaults() bool {
	now := c.last()
	return c.backend == backend.FakeGPU && min(c.struck[hangsName], c.struck[slowName]) == 0 && 2*now.Step <= now.Steps
}

// awaitReaction waits for a status, or for the end of the job.
func (c *chaos) awaitReaction(fault string, has func(api.Status) bool) {
	for began := time.Now(); !has(c.last()); {
		if c.job.ended(pollInterval) {
			c.t.Logf("the job has ended before this had an effect: %s", fault)
			c.wasted[fault]++
			return
		}
		if time.Since(began) > 3*time.Minute {
			c.t.Errorf("no reaction to this: %s\n%+v", fault, c.last())
			return
		}
	}
	c.t.Logf("%s: roster %v: %s", fault, c.last().Roster.Number, c.last().Roster.Reason)
}

// hangDevice restarts a machine with a device that hangs after some steps. The others must continue within 90 seconds.
func hangDevice(c *chaos, machines []string) func() {
	name := machines[0]
	h := c.hosts[machines[0]]
	c.running[name].kill()
	c.startNodeWith(name, []string{backend.FailureEnv + "=0@150:hang"}, append(h.listen(7402), "--advertise", h.ip)...)
	c.awaitReaction(hangsName, func(s api.Status) bool {
		return !c.trains(name) && slices.ContainsFunc(s.Errors, func(text string) bool { return strings.Contains(text, "a device hangs") })
	})
	took, _ := c.standsStill()
	c.t.Logf("no step for %.1f s", took.Seconds())
	if took > 90*time.Second {
		c.t.Errorf("a hung device has held up the job for %v", took)
	}
	c.excuse(false) // the usual limit counts from now
	c.running[name].kill()
	return func() { c.startNode(name) }
}

// slowDown takes most of its processor time from a machine, until that has fewer lanes.
func slowDown(c *chaos, machines []string) func() {
	change := func(share float64) {
		if err := c.hosts[machines[0]].changeShare(share); err != nil {
			c.t.Errorf("this fault needs control groups: %v", err)
		}
	}
	before := c.last().Roster.Number
	change(nodeShare / 5)
	c.awaitReaction(slowName, func(s api.Status) bool {
		return before.Less(s.Roster.Number) && strings.Contains(s.Roster.Reason, "measured speed")
	})
	return func() { change(nodeShare) }
}
