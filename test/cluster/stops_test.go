package cluster

import (
	"slices"
	"syscall"
	"time"

	"carillon/cluster/api"
)

// This file has the faults that stop a job. Each must save the steps that were finished before it.

// allHealthy returns all nodes, if no machine has a fault, and the job is far from its end.
func allHealthy(c *chaos) []string {
	now := c.last()
	isMidway := now.Step > 0 && now.Step+50 <= now.Steps
	if len(c.active) > 0 || !isMidway || !c.allVote() {
		return nil
	}
	return names(nodeNames)
}

// takeAway sends SIGTERM to all machines, and starts them again later.
func takeAway(c *chaos, machines []string) func() {
	c.checkSaved(func() {
		for _, name := range machines {
			c.running[name].signal(syscall.SIGTERM)
		}

		for _, name := range machines {
			if p := c.running[name]; !p.ended(stopTime) {
				c.t.Errorf("%s has not left within %v of SIGTERM; %s; the leader reports %+v",
					name, stopTime, p.diagnose(), c.cluster.status())
			}
		}
	})

	return killAll(c, machines)
}

// stopTime is the length of a spot notice on Google Cloud and Azure.
const stopTime = 30 * time.Second

// cancelAndResume cancels the job, and submits it again.
func cancelAndResume(c *chaos, _ []string) func() {
	c.checkSaved(func() {
		c.carillon("jobs", "cancel", c.job.name)
		if !c.job.ended(stopTime) || c.job.cmd.ProcessState.ExitCode() != 3 {
			c.t.Errorf("%v after cancel, submit --wait has ended with %v; want exit status 3", stopTime, c.job.cmd.ProcessState)
		}
	})

	c.submit("--resume")
	c.excuse(false)
	return func() {}
}

// checkSaved checks that stop saves all finished steps. Afterwards the job may stall, until excuse(false).
func (c *chaos) checkSaved(stop func()) {
	c.excuse(true)
	before := c.cluster.status()
	stop()

	// After all nodes were killed, none has the finished steps until it has read a checkpoint, which may be damaged.
	memberHadState := slices.ContainsFunc(before.Nodes, func(n api.NodeStatus) bool {
		return n.Rank >= 0 && n.PID != 0 && n.Step > 0 && n.Silent < 1
	})
	if now := c.cluster.status(); memberHadState && now.SavedStep < before.Step {
		c.t.Errorf("step %d was finished, and step %d is saved: %+v", before.Step, now.SavedStep, now)
	}
}
