package cluster

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"carillon/backend"
	"carillon/checkpoint"
	"carillon/run"
)

// submission is a process that runs carillon submit --wait.
type submission struct {
	*process
	out    bytes.Buffer
	recipe []string
}

func (c *chaos) submitAs(user, name string, steps int, flags ...string) *submission {
	s := &submission{recipe: []string{c.path("chaos.yaml"), "--json", "--set", "min_nodes=1", "--set", fmt.Sprint("max_steps=", steps)}}
	command := []string{c.bin, "submit", "--wait", "--tls", c.path(user), "--name", name, "--out", c.path(user + "-" + name)}
	s.process = c.runLocal(user+"-"+name, &s.out, slices.Concat(command, s.recipe, flags)...)
	return s
}

// checkResult waits for a job, and compares it with the same job alone.
func (c *chaos) checkResult(s *submission) {
	var res run.Run
	if !s.ended(10*time.Minute) || json.Unmarshal(s.out.Bytes(), &res) != nil {
		c.t.Fatalf("%s has no result:\n%s", s.name, c.carillon("jobs", "list"))
	}
	c.t.Logf("%s: %d steps, %d rosters", res.Job, res.Steps, len(res.Rosters))

	alone := c.compare(res, append(s.recipe, "--backend", c.backend))
	c.compareSteps(res, alone)
}

// awaitOutput repeats a command until its output or its error matches, and returns that text.
func (c *cluster) awaitOutput(pattern string, args ...string) string {
	c.t.Helper()
	var out []byte
	defer func() { c.t.Logf("%s:\n%s", args[0], lastLines(string(out), 8)) }()

	c.awaitEvery(500*time.Millisecond, pattern, func() bool {
		out, _ = c.command(args...).CombinedOutput()
		return regexp.MustCompile(pattern).Match(out)
	})
	return string(out)
}

// Two users' jobs of one name share four machines. An urgent job takes three of them, and then the leader and a machine are killed.
func TestATeamSharesFourMachines(t *testing.T) {
	if !*full {
		t.Skip("with -cluster only (make e2e SUITE=cluster)")
	}

	c := &chaos{cluster: start(t), backend: backend.Go}
	c.devices = []string{"--devices", c.backend}
	c.makeRecipe(manyPositions)

	// The CPU limit makes the jobs last long enough on a fast machine, too.
	for _, name := range names("n1,n2,n3,n4") {
		h := c.hosts[name]
		h.limitProcessor(t, nodeShare)
		c.hosts[name] = h
		c.startNode(name)
	}

	bob := "--tls=" + c.path("bob")
	ops := "--tls=" + c.path("ops")
	jobs := []*submission{
		c.submitAs("alice", "tune", 150, "--hold", "--set", "max_nodes=2"),
		c.submitAs("bob", "tune", 160, "--hold", "--set", "max_nodes=2"),
		c.submitAs("ops", "urgent", 120, "--hold", "--set", "min_nodes=3", "--set", "nodes=3", "--set", "max_nodes=3"),
	}
	c.awaitOutput(`(.* held .*\n){3}`, "jobs", "list")
	c.carillon("jobs", "update", "urgent", "--priority", "5", ops)
	c.awaitOutput("belongs to alice", "jobs", "cancel", "tune@alice", bob)

	// The two users get two machines each, until the urgent job takes three.
	c.carillon("jobs", "release", "tune")
	c.carillon("jobs", "release", "tune", bob)
	c.awaitOutput(`(?s)(running +saved [1-9]\d* of \d+ steps +2 nodes.*){2}`, "jobs", "list")
	c.carillon("jobs", "release", "urgent", ops)
	c.awaitOutput(`priority 5 +running .* 3 nodes`, "jobs", "list")

	// Kill the leader, and then a machine of the urgent job.
	var leader string
	c.await("a leader", func() bool {
		leader = c.cluster.status().Leader.ID
		return leader != ""
	})
	c.running[leader].kill()

	nodes := c.awaitOutput(`(?s)(working +urgent@ops.*){3}`, "cluster", "nodes", "list")
	victim := regexp.MustCompile(`(?m)^(n\d) .* urgent@ops`).FindStringSubmatch(nodes)[1]
	c.running[victim].kill()
	c.awaitOutput(fmt.Sprintf("machine %s was lost.*\n%[1]s: ", victim), "jobs", "logs", "urgent@ops")
	c.startNode(victim)

	told := ""
	for _, s := range jobs {
		c.checkResult(s)
		told += s.text()
	}
	if !strings.Contains(told, "the job is waiting: it is held") || !strings.Contains(told, "the job has no machines any more") {
		t.Errorf("the users were not told why their jobs waited:\n%s", told)
	}

	// Bob may not restore alice's checkpoint, and the history records who did what.
	restore := []string{"checkpoints", "restore", checkpoint.Name(0, 150), "--store", c.store, "--job"}
	c.awaitOutput("belongs to alice", append(restore, "tune@alice", bob)...)
	c.carillon(append(restore, "tune")...)
	c.carillon("cluster", "nodes", "drain", "n1", ops)
	c.awaitOutput(`release\n.*alice +tune@alice +restore\n.*ops +- +drain n1\n$`, "jobs", "history")
}

// shareWithBob submits one job after another as bob. Each takes a machine from alice's job, by fair share or by
// priority. There are pauses between them, because some faults need all machines in alice's job.
func (c *chaos) shareWithBob() {
	if c.bobsMachines() > 0 {
		c.bobRan = time.Now()
		return
	}

	n := len(c.bobs)
	wantsMore := n < 2 || c.goesOn()
	aliceCanShare := c.last().Step > 0 && !c.awaitsDeviceFaults()
	if wantsMore && aliceCanShare && time.Since(c.bobRan) > 10*time.Second {
		s := c.submitAs("bob", fmt.Sprint("chaos", n+1), 80, "--priority", fmt.Sprint(n%2), "--set", "nodes=1", "--set", "max_nodes=1")
		c.bobs = append(c.bobs, s)
	}
}

// bobsMachines returns how many machines bob has, or may take at any moment.
func (c *chaos) bobsMachines() int {
	if n := len(c.bobs); n > 0 && c.bobs[n-1].alive() {
		return 1
	}
	return 0
}
