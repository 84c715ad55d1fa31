package schedule

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"carillon/job"
)

var a10 = Hardware{Kind: "cuda NVIDIA A10G", Nodes: 1, Devices: 1, Memory: 16e9, DeviceMemory: 24e9}

// cluster returns a cluster with a job of 8 lanes for each letter of jobs, and a machine for each character of
// machines. That character is the machine's job, or a dot if it is idle.
// Ann owns a, b and c, and Bob the others.
func cluster(jobs, machines string) Cluster {
	c := Cluster{Usage: map[string]float64{}}
	for _, id := range jobs {
		j := Job{ID: job.ID(id), Owner: "bob", Lanes: 8, MinNodes: 1, MaxNodes: 8, Startup: time.Minute}
		if id <= 'c' {
			j.Owner = "ann"
		}
		c.Jobs = append(c.Jobs, j)
	}

	for i, id := range machines {
		c.Machines = append(c.Machines, Machine{
			ID: job.NodeID(fmt.Sprint(i)), Hardware: a10, Job: job.ID(strings.Trim(string(id), ".")), For: time.Hour, Trains: id != '.',
		})
	}
	return c
}

func justMoved(c *Cluster) {
	for i := range c.Machines {
		c.Machines[i].For = time.Minute
	}
}

func TestNext(t *testing.T) {
	type change = func(*Cluster)
	urgent := func(c *Cluster) { c.Jobs[1].Priority = 1 }
	heavyAnn := func(c *Cluster) { c.Usage["ann"] = 4 }
	needsFour := func(c *Cluster) { c.Jobs[1].MinNodes = 4 }
	atMost := func(nodes int) change { return func(c *Cluster) { c.Jobs[0].MaxNodes = nodes } }
	unreliable := func(i int) change { return func(c *Cluster) { c.Machines[i].Unreliable = true } }
	problem := func(p Problem) change {
		return func(c *Cluster) { c.Jobs[0].Problems = map[job.NodeID]Problem{"0": p} }
	}

	for _, tt := range []struct {
		name, jobs, before, want string
		changes                  []change
	}{
		{"machines that do not shorten the step are spares", "a", ".......", "aaaaaaa", nil},
		{"which another job gets first", "ax", "......", "xxxxaa", []change{urgent}},
		{"one spare beyond max_nodes", "a", "a..", "aa.", []change{atMost(1)}},
		{"the machine with most devices", "a", "...", ".a.", []change{atMost(1), func(c *Cluster) { c.Machines[1].Devices = 8 }}},
		{"an unreliable machine gives way", "a", "a.", ".a", []change{atMost(1), unreliable(0)}},
		{"but not to another one", "a", ".a", ".a", []change{atMost(1), unreliable(0), unreliable(1)}},
		{"nor if the job can use both", "a", "a.", "aa", []change{unreliable(0)}},
		{"it is no spare", "a", "a.", "a.", []change{atMost(1), unreliable(1)}},
		{"a priority counts on it, too", "ax", "a", "x", []change{urgent, unreliable(0)}},
		{"the memory of two GPUs does not add up", "a", ".", ".", []change{func(c *Cluster) {
			c.Machines[0].Devices = 2
			c.Jobs[0].Memory.Device = 30e9
		}}},
		{"a job that would be suspended loses all its machines", "ax", "aaaa", "aaaa",
			[]change{func(c *Cluster) { c.Jobs[0].MinNodes = 4 }}},
		{"only its kind", "a", "..", "..", []change{func(c *Cluster) { c.Jobs[0].Pool = "cpu" }}},
		{"only with its memory", "a", "..", "..", []change{func(c *Cluster) { c.Jobs[0].Memory.Device = 30e9 }}},
		{"owners take turns", "abcx", "....", "axbx", nil},
		{"the lighter user goes first", "ax", ".", "x", []change{heavyAnn}},
		{"a job that cannot start blocks nobody", "ax", "...", "aaa", []change{urgent, needsFour}},
		{"a higher priority takes all at once", "ax", "aaaa", "xxxx", []change{urgent, justMoved}},
		{"a lower one gets what does not help", "ax", "xxxxx", "axxxx", []change{urgent}},
		{"another owner gets half", "ax", "aaaa", "xxaa", nil},
		{"but only a start until the last move has paid back", "ax", "aaaa", "xaaa", []change{justMoved}},
		{"two jobs do not swap their sizes", "ax", "aaaaaaaaxxxx", "aaaaaaaaxxxx", nil},
		{"a heavy user keeps one job", "ax", "aaaa", "xxxa", []change{heavyAnn}},
		{"unless the other has none", "ax", "a", "x", []change{heavyAnn}},
		{"a job that is about to end keeps its machines", "ax", "aa", "aa",
			[]change{func(c *Cluster) { c.Jobs[0].Remaining = time.Second }}},
		{"and takes no more", "ax", "axxx", "axxx", []change{func(c *Cluster) { c.Jobs[0].Remaining = time.Minute }}},
		{"a younger job does not suspend its owner's older one", "ab", "a", "a", nil},
		{"an older one does", "ab", "b", "a", nil},
		{"a job beyond its share waits", "ax", "aaaa", "aaaa", []change{needsFour}},
		{"but not forever", "ax", "aaaa", "xxxx", []change{needsFour, justMoved, func(c *Cluster) { c.Jobs[1].Waited = MaxWait }}},
		{"a failing machine goes to another job", "ax", "a", "x", []change{problem(Failing)}},
		{"or is tried again", "a", ".", "a", []change{problem(Failing)}},
		{"a degraded one gets help", "a", "aaaa..", "aaaaa.", []change{atMost(4), problem(Degraded)}},
	} {
		c := cluster(tt.jobs, tt.before)
		for _, change := range tt.changes {
			change(&c)
		}

		got := ""
		for _, id := range Next(c) {
			got += string(cmp.Or(id, "."))
		}
		if got != tt.want {
			t.Errorf("%s: %s became %s, want %s", tt.name, tt.before, got, tt.want)
		}
	}
}

// While no time passes, machines stop moving. Otherwise they would only ever load models.
func TestSchedulesSettle(t *testing.T) {
	for seed := range uint64(5000) {
		r := rand.New(rand.NewPCG(seed, 0))
		c := cluster("axbycz"[:1+r.IntN(6)], strings.Repeat(".", 1+r.IntN(12)))
		for i := range c.Jobs {
			j := &c.Jobs[i]
			j.Owner = fmt.Sprint(r.IntN(3))
			j.Priority = r.IntN(4) / 3
			j.Waited = time.Duration(r.IntN(90)) * time.Minute
			j.MinNodes = 1 + r.IntN(4)
			j.MaxNodes = 4 + r.IntN(5)
			j.Problems = map[job.NodeID]Problem{job.NodeID(fmt.Sprint(r.IntN(12))): Problem(r.IntN(3))}
			c.Usage[j.Owner] = r.Float64()
		}
		for i := range c.Machines {
			c.Machines[i].Job = c.Jobs[r.IntN(len(c.Jobs))].ID
			c.Machines[i].Devices = 1 + r.IntN(4)/3
			c.Machines[i].Unreliable = r.IntN(6) == 0
		}

		for round := 0; follow(&c); round++ {
			if round > 4 {
				t.Fatalf("seed %d: machines still move, from %v to %q, for %+v", seed, c.Machines, Next(c), c.Jobs)
			}
		}
	}
}

// follow applies Next, and reports whether a machine has moved.
func follow(c *Cluster) (moved bool) {
	for i, j := range newPlan(*c).jobs {
		if j.hasStarted() {
			c.Jobs[i].Waited = 0
		}
	}
	for i, id := range Next(*c) {
		if m := &c.Machines[i]; m.Job != id {
			m.Job = id
			m.For = 0
			moved = true
		}
	}
	return moved
}

func TestWanted(t *testing.T) {
	c := cluster("abc", ".")
	c.Jobs[1].DeviceKind = "H100"
	c.Jobs[1].MinNodes = 2
	c.Jobs[2].Memory.Host = 1e12
	if got := Wanted(c.Jobs, nil); !maps.Equal(got, map[string]int{anyPool: 2, "H100": 2}) {
		t.Errorf("without machines: %v", got)
	}

	large := a10
	large.Devices = 4
	if got := Wanted(c.Jobs, []Hardware{large}); !maps.Equal(got, map[string]int{anyPool: 0, "H100": 2, a10.Kind: 2}) {
		t.Errorf("with machines of four GPUs: %v", got)
	}

	for i, want := range map[int]string{1: `"H100"; the cluster has: cuda NVIDIA A10G`, 2: "1.0 TB of memory"} {
		if got := c.WhyQueued(c.Jobs[i]); !strings.Contains(got, want) {
			t.Errorf("job %d waits because %s", i, got)
		}
	}
}

// BenchmarkNext schedules the longest queue on a full cluster of 128 machines.
func BenchmarkNext(b *testing.B) {
	c := cluster(strings.Repeat("ax", 250), strings.Repeat(".", 128))
	for i := range c.Jobs {
		c.Jobs[i].ID = job.ID(fmt.Sprint(i))
	}
	follow(&c)
	for b.Loop() {
		Next(c)
	}
}
