package cluster

import (
	"bytes"
	"flag"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"carillon/cluster/api"
)

var repetitions = flag.Int("repeat", 0, "repeat a measurement so many times (make bench SUITE=recovery or SUITE=cluster)")

// TestRecovery measures how long a cluster needs to recover from a SIGKILL, for make bench SUITE=recovery.
func TestRecovery(t *testing.T) {
	if *repetitions == 0 {
		t.Skip("with -repeat only (make bench SUITE=recovery)")
	}

	c := startChaos(t)
	c.submitEndless()

	var next, elected []time.Duration
	for range *repetitions {
		next = append(next, c.timeNodeRecovery())
		elected = append(elected, c.timeElection())
	}
	if g := c.last().Generation; g > 0 {
		t.Errorf("the job went back to a checkpoint %d times", g)
	}

	report(t, "SIGKILL of a node: until the others' next step, beyond the step's own time", next)
	report(t, "SIGKILL of the leader: until another coordinator leads", elected)
}

// submitEndless submits a LoRA job that does not end.
func (c *chaos) submitEndless() {
	command := []string{c.bin, "submit", "--wait", "--name", "endless", "--out", c.path("endless")}
	command = append(command, c.recipe("lora")...)
	command = append(command, "--set", "max_steps=1000000")
	c.job = c.runLocal("endless", new(bytes.Buffer), command...)
}

func report(t *testing.T, what string, all []time.Duration) {
	slices.Sort(all)
	t.Logf("%s: median %.2f s, worst %.2f s of %d", what, all[len(all)/2].Seconds(), all[len(all)-1].Seconds(), len(all))
}

// awaitHealthy waits until all machines train or vote, and returns the status.
func (c *chaos) awaitHealthy() api.Status {
	c.await("all machines", func() bool {
		for _, name := range names(nodeNames) {
			if !c.trains(name) {
				return false
			}
		}
		return leaderOf(c) != nil
	})
	return c.last()
}

// poll calls ok with the latest status at every pollInterval, until ok returns true.
func (c *chaos) poll(what string, ok func(api.Status) bool) {
	c.awaitEvery(pollInterval, what, func() bool { return ok(c.last()) })
}

// timeNodeRecovery kills a node, and returns how much later than usual the others make the next step.
func (c *chaos) timeNodeRecovery() time.Duration {
	before := c.awaitHealthy()
	name := names(nodeNames)[c.random.IntN(5)]

	began := time.Now()
	end := kill(c, []string{name})
	var after api.Status
	c.poll(fmt.Sprintf("a step without %s", name), func(s api.Status) bool {
		after = s
		return s.Record != nil && before.Roster.Number.Less(s.Record.Roster)
	})
	took := time.Since(began)

	end()
	return max(0, took-seconds(after.Record.Seconds))
}

// timeElection kills the leader, and returns the time until another one answers.
func (c *chaos) timeElection() time.Duration {
	old := c.awaitHealthy().Leader.ID

	began := time.Now()
	end := kill(c, []string{old})
	c.poll("another leader", func(s api.Status) bool { return s.Leader.ID != old })
	took := time.Since(began)

	end()
	return took
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// killInterval is the time between two random kills.
const killInterval = 20 * time.Second

// minShare is the share of its usual steps that a cluster must make under random kills. It is well
// below the measured figure, because machines differ.
const minShare = 0.8

// TestRandomKills measures how many of its steps a cluster of four machines makes although one of
// them is killed again and again, and started at once, for make bench SUITE=recovery.
func TestRandomKills(t *testing.T) {
	if *repetitions == 0 {
		t.Skip("with -repeat only (make bench SUITE=recovery)")
	}

	c := startChaos(t)
	c.submitEndless()

	// Measure the usual time of a step on four machines, and on three.
	c.running["n5"].signal(syscall.SIGTERM)
	usual := map[int]time.Duration{4: mean(c.steadySteps(4, 200))}
	c.running["n4"].kill()
	usual[3] = mean(c.steadySteps(3, 200))
	c.startNode("n4")
	c.steadySteps(4, 1)

	began := time.Now()
	made := time.Duration(0)
	last := c.last().Record.Step
	for n := range *repetitions {
		victim := names(nodeNames)[c.random.IntN(4)]
		restart := kill(c, []string{victim})
		restart()

		c.poll("the next kill", func(s api.Status) bool {
			made += time.Duration(s.Record.Step-last) * usual[s.Record.Nodes]
			last = s.Record.Step
			return time.Since(began) > time.Duration(n+1)*killInterval
		})
	}

	share := made.Seconds() / time.Since(began).Seconds()
	t.Logf("%d kills, one every %v: %.1f %% of the steps that the machines make without them (%v)",
		*repetitions, killInterval, 100*share, usual)
	if share < minShare {
		t.Errorf("the machines made %.1f %% of their usual steps, want at least %.0f %%", 100*share, 100*minShare)
	}
	if g := c.last().Generation; g > 0 {
		t.Errorf("the job went back to a checkpoint %d times", g)
	}

	// Every killed machine must have joined again.
	c.steadySteps(4, 1)
}

func mean(all []time.Duration) (sum time.Duration) {
	for _, d := range all {
		sum += d
	}
	return sum / time.Duration(len(all))
}
