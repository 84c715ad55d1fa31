package cluster

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/ledger"
	"carillon/internal/testtool"
)

// fault is a kind of fault.
type fault struct {
	name string

	// machines chooses the fault's victims. It returns nil if the fault cannot strike now.
	machines func(*chaos) []string

	// begin injects the fault. The returned function repairs only what a person or a cloud would: it plugs in
	// a cable, or switches a machine on.
	begin func(c *chaos, machines []string) (end func())
}

var faults = []fault{
	{"a node is killed", oneNode, kill},
	{"a node is killed and loses its disk", oneNode, loseDisk},
	{"a node is stopped (SIGSTOP)", oneNode, stopFor},
	{"a node is drained", oneNode, drain},
	{"a node is cut off", oneNode, links(link{cut: true})},
	{"a node does not reach the coordinators", oneNode, cutFrom(coordinatorNames)},
	{"a node has a slow link", oneNode, links(link{delay: 50 * time.Millisecond, bytesPerSec: 500e3})},
	{"a node has a slow link with a deep queue", oneNode, links(deepQueue)},
	{"a node has a link that loses packets", oneNode, links(link{loss: 0.03})},
	{"two nodes do not reach each other", twoNodes, cutApart},
	{"a node does not reach another", twoNodes, cutOneWay},

	{"the leader is killed", leaderOf, kill},
	{"the leader is killed and loses its disk", leaderOf, loseDisk},
	{"the leader is stopped (SIGSTOP)", leaderOf, stopFor},
	{"the leader's disk is full", leaderOf, fillDisk},
	{"the leader is cut off", leaderOf, links(link{cut: true})},
	{"no node reaches the leader", leaderOf, cutFrom(nodeNames)},
	{"another coordinator is killed", follower, kill},

	{"all nodes are killed", allNodes, killAll},
	{"all nodes are killed, and the newest checkpoint is damaged", nodesAndCheckpoint, both(damageChunk, killAll)},
	{"all nodes are killed, and the newest checkpoint lacks a chunk", nodesAndCheckpoint, both(removeChunk, killAll)},
	{"all machines are taken away, with a notice", allHealthy, takeAway},
	{"the job is cancelled and resumed", allHealthy, cancelAndResume},
}

func names(list string) []string { return strings.Split(list, ",") }

func oneNode(c *chaos) []string  { return c.someNodes(1) }
func twoNodes(c *chaos) []string { return c.someNodes(2) }

// someNodes returns n random nodes without a fault, or nil if too few other nodes would keep training.
func (c *chaos) someNodes(n int) []string {
	free := slices.DeleteFunc(names(nodeNames), c.hasFault)
	c.random.Shuffle(len(free), func(i, j int) { free[i], free[j] = free[j], free[i] })
	if len(free) < n {
		return nil
	}

	training := 0
	for _, name := range free[n:] {
		if c.trains(name) {
			training++
		}
	}
	if training < minNodes+c.bobsMachines() {
		return nil
	}
	return free[:n]
}

// allNodes returns all nodes, if they all train and the job has a checkpoint. It returns nil at the last step,
// because nobody could save a damaged final checkpoint again after the nodes have left.
func allNodes(c *chaos) []string {
	now := c.last()
	if now.SavedStep == 0 || now.Step == now.Steps {
		return nil
	}

	all := names(nodeNames)
	absent := slices.DeleteFunc(names(nodeNames), func(name string) bool { return c.trains(name) || now.Roster.IsStraggler(name) })
	if len(absent) > c.bobsMachines() || slices.ContainsFunc(all, c.hasFault) {
		return nil
	}
	return all
}

func (c *chaos) hasFault(machine string) bool { return c.busy[machine] > 0 }

// nodesAndCheckpoint is like allNodes, but returns nil if the newest checkpoint is already damaged.
func nodesAndCheckpoint(c *chaos) []string {
	if c.newestCheckpoint() == "" {
		return nil
	}
	return allNodes(c)
}

// leaderOf returns the leader, if the other two coordinators are healthy.
func leaderOf(c *chaos) []string {
	name := c.last().Leader.ID
	if !c.allVote() || !slices.Contains(names(coordinatorNames), name) {
		return nil
	}
	return []string{name}
}

// follower returns a random coordinator other than the leader, if all three are healthy.
func follower(c *chaos) []string {
	lead := leaderOf(c)
	if lead == nil {
		return nil
	}

	others := slices.DeleteFunc(names(coordinatorNames), func(name string) bool { return name == lead[0] })
	return []string{others[c.random.IntN(2)]}
}

// allVote reports whether all three coordinators are healthy voters. If so, it records them in c.voting.
func (c *chaos) allVote() bool {
	if slices.ContainsFunc(names(coordinatorNames), c.hasFault) {
		return false
	}

	// A coordinator that has lost its disk is listed under its old ID until it has joined again.
	now := c.voters()
	hasStaleID := slices.ContainsFunc(now.Coordinators, func(p ledger.Peer) bool { return c.lost[p.ID] })
	if len(now.Coordinators) != 3 || len(now.Nonvoters) > 0 || hasStaleID {
		return false
	}

	c.voting = now.Coordinators
	return true
}

func kill(c *chaos, machines []string) func() {
	for _, name := range machines {
		c.running[name].kill()
	}

	return func() {
		for _, name := range machines {
			c.switchOn(name)
		}
	}
}

func killAll(c *chaos, machines []string) func() {
	end := kill(c, machines)
	c.excuse(true)
	return func() {
		end()
		c.excuse(false)
	}
}

// switchOn starts a machine's program, as its service manager does when the machine starts.
func (c *chaos) switchOn(name string) {
	if slices.Contains(names(coordinatorNames), name) {
		c.startCoordinator(name)
	} else {
		c.startNode(name)
	}
}

func loseDisk(c *chaos, machines []string) func() {
	end := kill(c, machines)
	for _, name := range machines {
		c.emptyDisk(name)
	}
	return end
}

// emptyDisk removes everything in a machine's directory, but not the directory, which may be a mount point.
func (c *chaos) emptyDisk(name string) {
	for _, p := range c.voting {
		if strings.HasPrefix(p.ID, name+"-") {
			c.lost[p.ID] = true
		}
	}

	all, err := filepath.Glob(c.path("state", name, "*"))
	if err != nil {
		c.t.Error(err)
	}
	for _, path := range all {
		if err := os.RemoveAll(path); err != nil {
			c.t.Error(err)
		}
	}
}

func stopFor(c *chaos, machines []string) func() {
	p := c.running[machines[0]]
	p.signalAll(syscall.SIGSTOP)
	return func() { p.signalAll(syscall.SIGCONT) }
}

func drain(c *chaos, machines []string) func() {
	name := machines[0]
	c.running[name].signal(syscall.SIGTERM)

	return func() {
		if !c.running[name].ended(25 * time.Second) {
			c.t.Errorf("%s has not left within 25 s of SIGTERM", name)
			c.running[name].kill()
		}
		c.startNode(name)
	}
}

// cutFrom cuts the links between a machine and some others.
func cutFrom(others string) func(*chaos, []string) func() {
	return func(c *chaos, machines []string) func() {
		set := func(l link) {
			for _, other := range names(others) {
				c.setLinks(machines[0], other, l)
			}
		}

		set(link{cut: true})
		return func() { set(link{}) }
	}
}

// links changes all links of a machine, also those to the store and to this process.
func links(l link) func(*chaos, []string) func() {
	return func(c *chaos, machines []string) func() {
		c.connect(machines[0], l)
		return func() { c.connect(machines[0], link{}) }
	}
}

func cutApart(c *chaos, machines []string) func() {
	c.setLinks(machines[0], machines[1], link{cut: true})
	return func() { c.setLinks(machines[0], machines[1], link{}) }
}

func cutOneWay(c *chaos, machines []string) func() {
	from := c.hosts[machines[0]]
	to := c.hosts[machines[1]]
	from.net.set(from, to, link{cut: true})
	return func() { from.net.set(from, to, link{}) }
}

// setLinks changes both directions between two machines.
func (c *cluster) setLinks(a, b string, l link) {
	x := c.hosts[a]
	y := c.hosts[b]
	x.net.set(x, y, l)
	x.net.set(y, x, l)
}

// mountSmallDisk gives a coordinator a disk of 64 MiB, which fillDisk can fill quickly.
func (c *chaos) mountSmallDisk(name string) {
	dir := c.path("state", name)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		c.t.Fatal(err)
	}

	if out, err := testtool.Command(c.t, "mount", "-t", "tmpfs", "-o", "size=64m", "tmpfs", dir).CombinedOutput(); err != nil {
		c.t.Fatalf("mount a small disk at %s: %v: %s", dir, err, out)
	}
	c.t.Cleanup(func() { _ = testtool.Command(c.t, "umount", "--lazy", dir).Run() })
}

func fillDisk(c *chaos, machines []string) func() {
	path := c.path("state", machines[0], "filler")
	f, err := os.Create(path)
	if err != nil {
		c.t.Fatal(err)
	}
	defer f.Close()

	if _, err := io.Copy(f, zeros{}); err == nil {
		c.t.Error("the disk has no end")
	}

	return func() {
		if err := os.Remove(path); err != nil {
			c.t.Error(err)
		}
		if name := machines[0]; c.running[name].ended(0) {
			c.startCoordinator(name)
		}
	}
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { return len(p), nil }

// both combines two faults into one, in which b strikes right after a.
func both(a, b func(*chaos, []string) func()) func(*chaos, []string) func() {
	return func(c *chaos, machines []string) func() {
		endA := a(c, machines)
		endB := b(c, machines)
		return func() {
			endA()
			endB()
		}
	}
}

func damageChunk(c *chaos, _ []string) func() {
	return c.spoil(func(path string) error { return os.WriteFile(path, []byte("damaged"), 0o644) })
}

func removeChunk(c *chaos, _ []string) func() { return c.spoil(os.Remove) }

// spoil calls change for each chunk of the newest checkpoint.
func (c *chaos) spoil(change func(path string) error) func() {
	dir := c.newestCheckpoint()
	c.spoiled = append(c.spoiled, dir)

	chunks, err := filepath.Glob(filepath.Join(dir, "[0-9a-f]*"))
	if err != nil || len(chunks) == 0 {
		c.t.Fatalf("no chunks in %s: %v", dir, err)
	}

	for _, path := range chunks {
		if err := change(path); err != nil {
			c.t.Error(err)
		}
	}
	return func() {}
}

// newestCheckpoint returns the directory of the last saved step, or "" if the test has already damaged it.
func (c *chaos) newestCheckpoint() string {
	s := c.last()

	// The job may have rolled back since it saved this step, so search the earlier generations too.
	for back := range s.Generation + 1 {
		dir := c.path("bucket", "team", "jobs", string(s.Job), checkpoint.Name(s.Generation-back, s.SavedStep))
		if _, err := os.Stat(dir); err == nil && !slices.Contains(c.spoiled, dir) {
			return dir
		}
	}
	return ""
}

// checkCheckpoints checks all checkpoints of a job but those that the test has damaged.
func (c *chaos) checkCheckpoints(job string) {
	for _, dir := range c.spoiled {
		if err := os.RemoveAll(dir); err != nil {
			c.t.Error(err)
		}
	}
	c.spoiled = nil

	c.t.Log(c.carillon("checkpoints", "check", "--store", c.store, "--job", job))
}
