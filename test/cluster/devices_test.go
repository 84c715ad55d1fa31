package cluster

import (
	"slices"
	"strings"
	"time"

	"carillon/backend"
	"carillon/cluster/api"
)

// deviceFaults take long, and need the fake GPU. Each lasts until the cluster has dealt with it.
var deviceFaults = []fault{
	{hangsName, nodeOfQuietJob, hangDevice},
	{slowName, nodeOfQuietJob, slowDown},
}

const (
	hangsName = "a device hangs"
	slowName  = "a machine is five times slower"
)

// nodeOfQuietJob returns a node if all nodes train without a fault, and the job is in its first half.
func nodeOfQuietJob(c *chaos) []string {
	now := c.last()
	inFirstHalf := 2*now.Step <= now.Steps
	isQuiet := len(c.active) == 0 && c.bobsMachines() == 0
	allTrain := len(now.Roster.Members) >= len(names(nodeNames))
	if !inFirstHalf || !isQuiet || !allTrain {
		return nil
	}
	return oneNode(c)
}

// awaitsDeviceFaults reports whether other faults and bob's jobs must wait until both device faults have struck.
// Without that wait, nodeOfQuietJob would rarely find a quiet cluster.
func (c *chaos) awaitsDeviceFaults() bool {
	now := c.last()
	inFirstHalf := 2*now.Step <= now.Steps
	bothStruck := c.struck[hangsName] > 0 && c.struck[slowName] > 0
	return c.backend == backend.FakeGPU && !bothStruck && inFirstHalf
}

// awaitReaction waits until the status shows the cluster's reaction to a fault, or until the job ends.
func (c *chaos) awaitReaction(fault string, hasReacted func(api.Status) bool) {
	began := time.Now()
	for !hasReacted(c.last()) {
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
	h := c.hosts[name]
	c.running[name].kill()
	c.startNodeWith(name, []string{backend.FailureEnv + "=0@150:hang"}, append(h.listen(7402), "--advertise", h.ip)...)

	c.awaitReaction(hangsName, func(s api.Status) bool {
		return !c.trains(name) && slices.ContainsFunc(s.Errors, func(text string) bool { return strings.Contains(text, "a device hangs") })
	})

	took, _ := c.currentStall()
	c.t.Logf("no step for %.1f s", took.Seconds())
	if took > 90*time.Second {
		c.t.Errorf("a hung device has held up the job for %v", took)
	}

	// The usual limit for a stall counts from now.
	c.excuse(false)
	c.running[name].kill()
	return func() { c.startNode(name) }
}

// slowDown cuts a machine's processor time to a fifth, and waits for a roster that follows the measured speeds.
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
