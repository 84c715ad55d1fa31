package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"carillon/backend"
	"carillon/cluster/ledger"
	"carillon/export/infertest"
	"carillon/internal/timeouts"
	"carillon/run"
	"carillon/train"
)

var (
	minutes = flag.Float64("minutes", 0, "train under random faults for so many minutes (make e2e SUITE=chaos)")
	seed    = flag.Uint64("seed", 1, "with -minutes: which faults strike, and in which order")
	pause   = flag.Duration("pause", 30*time.Second, "with -minutes: the longest time without a step that a cluster may need to recover")
)

// chaos is a cluster under random faults. Its jobs must keep making progress, and their results must not depend on
// the faults.
type chaos struct {
	*cluster
	backend string // the backend of all nodes; startChaos chooses it by the seed
	faults  []fault
	*progress

	random *rand.Rand
	end    time.Time       // when the faults stop, provided that each kind has struck
	deck   []fault         // the next faults; each kind is drawn once before one is drawn again
	active []activeFault   // active faults, sorted by the time of their end
	busy   map[string]int  // the number of active faults of each machine
	struck map[string]int  // how often each kind of fault has struck
	wasted map[string]int  // how often the job ended before the fault had an effect
	voting []ledger.Peer   // the coordinators when all three were healthy
	lost   map[string]bool // IDs of the coordinators whose disk was lost

	bobs   []*submission // bob's jobs, which run beside alice's
	bobRan time.Time     // when one of bob's jobs was last seen running

	submit  func(flags ...string) // starts c.job, the command that submits the current job and waits
	spoiled []string              // directories of the checkpoints that the test has damaged
}

type activeFault struct {
	fault
	machines []string
	due      time.Time
	end      func()
}

// nodeNames lists the machines that train. Faults of single nodes leave at least minNodes of them healthy, which
// is the recipe's min_nodes.
const (
	nodeNames = "n1,n2,n3,n4,n5"
	minNodes  = 2
)

// A cluster trains two users' jobs at once while machines, links, disks and stored checkpoints
// fail. Each job must give the bits of an undisturbed run, and must never stand still while a
// majority of the coordinators and min_nodes machines are healthy.
func TestChaos_EachCommit(t *testing.T) {
	if *minutes == 0 {
		t.Skip("with -minutes only (make e2e SUITE=chaos)")
	}

	c := startChaos(t)
	c.end = time.Now().Add(time.Duration(*minutes * float64(time.Minute)))
	methods := []string{"full", "lora"}
	for n := 1; c.goesOn() && !t.Failed(); n++ {
		c.trainUnderFaults(fmt.Sprintf("chaos%d", n), methods[n%2])
	}

	for _, s := range c.bobs {
		c.checkResult(s)
	}
	if len(c.bobs) == 0 {
		t.Error("no second job has run")
	}

	c.reportFaults()
	t.Logf("seed %d: the longest time without a step was %.1f s, after: %s", *seed, c.longest.Seconds(), c.longestAfter)
}

// spareTime is how long the test may run past -minutes, so that every kind of fault strikes. On a fast machine,
// a job ends before all kinds have had their turn.
const spareTime = 8 * time.Minute

// goesOn reports whether faults still strike.
func (c *chaos) goesOn() bool {
	if time.Now().Before(c.end) {
		return true
	}
	return len(c.struck) < len(c.faults) && time.Since(c.end) < spareTime
}

// reportFaults logs how often each kind of fault has struck, and fails the test if a kind never has.
func (c *chaos) reportFaults() {
	for _, kind := range c.faults {
		c.t.Logf("%3d x %s", c.struck[kind.name], kind.name)
	}
	if len(c.struck) < len(c.faults) && !c.t.Failed() {
		c.t.Errorf("%d kinds of fault have never struck: the run was too short", len(c.faults)-len(c.struck))
	}
}

// nodeShare is the part of one core that a node may use, so that five of them, the coordinators
// and the network share two cores.
const nodeShare = 0.25

func startChaos(t *testing.T) *chaos {
	c := createChaos(t, manyPositions, nodeShare)
	switch *seed % 4 {
	case 0:
		c.backend = backend.FakeGPU
		c.faults = slices.Concat(faults, deviceFaults)
	case 2:
		c.backend = backend.CPU
	}

	c.devices = []string{"--devices", c.backend}
	for _, name := range names(nodeNames) {
		c.startNode(name)
	}
	return c
}

// createChaos starts the coordinators of a cluster whose nodes have a share of a core, and makes
// the recipe for a base model with the given config.json.
func createChaos(t *testing.T, config string, share float64) *chaos {
	c := &chaos{
		cluster: create(t),
		backend: backend.Go,
		faults:  faults,
		random:  rand.New(rand.NewPCG(*seed, 0)),
		busy:    map[string]int{},
		struck:  map[string]int{},
		wasted:  map[string]int{},
		lost:    map[string]bool{},
	}
	if c.hosts["c1"].ns == "" {
		t.Fatal("this test needs Linux, root, and the ip command, for network namespaces")
	}

	for _, name := range names(coordinatorNames) {
		c.mountSmallDisk(name)
	}
	c.startCoordinators()

	// shareWithBob submits jobs with priority 1.
	c.awaitOutput("at most 1", "jobs", "limits", "--max-priority=1", "--tls="+c.path("ops"))

	c.makeRecipe(config)
	c.progress = monitorProgress(c.cluster)

	for _, name := range names(nodeNames) {
		h := c.hosts[name]
		h.limitProcessor(t, share)
		c.hosts[name] = h
	}
	return c
}

// manyPositions is a GPT-2 that computes little, but has a million parameters. With method full, its gradients
// and state therefore take a noticeable time to transfer.
const manyPositions = `{"model_type": "gpt2", "architectures": ["GPT2LMHeadModel"], "vocab_size": 280, "n_embd": 32, "n_head": 4,
"n_layer": 2, "n_positions": 32768, "n_inner": null, "activation_function": "gelu_new", "layer_norm_epsilon": 1e-05,
"initializer_range": 0.02, "tie_word_embeddings": true, "bos_token_id": 279, "eos_token_id": 279}`

// chaosRecipe is the recipe of all jobs.
const chaosRecipe = `
base_model: %q
watch: none
datasets: [{path: %q}]
sequence_len: 32
method: lora
lora: {r: 4, lora_alpha: 8, target_modules: [c_attn, c_proj, c_fc]}
lanes: 10
micro_batch_size: 1
val_set_size: 6
eval_steps: 50
save_steps: 25
save_total_limit: 8
learning_rate: 1e-3
nodes: 2
min_nodes: 2
max_nodes: 5
`

// makeRecipe writes the recipe, its data and its base model.
func (c *cluster) makeRecipe(config string) {
	be, err := backend.Open(context.Background(), backend.Options{Name: backend.Go})
	if err != nil {
		c.t.Fatal(err)
	}
	defer be.Close()

	if err := infertest.Make(be, c.path("base"), config, 280, 1); err != nil {
		c.t.Fatal(err)
	}

	var data strings.Builder
	for i := range 200 {
		fmt.Fprintf(&data, "{\"prompt\": \"the bell number %d \", \"completion\": \"rings %d times in the morning\"}\n", i, i*7%11)
	}
	c.write("data.jsonl", data.String())
	c.write("chaos.yaml", fmt.Sprintf(chaosRecipe, c.path("base"), c.path("data.jsonl")))
}

// chaosSteps is the number of steps for each method, chosen so that a job takes about a minute.
var chaosSteps = map[string]int{"lora": 400, "full": 200}

func (c *chaos) recipe(method string) []string {
	return []string{c.path("chaos.yaml"), "--json", "--set", "method=" + method, "--set", fmt.Sprintf("max_steps=%d", chaosSteps[method])}
}

// trainUnderFaults trains a job, and compares it with the same job without faults.
func (c *chaos) trainUnderFaults(name, method string) {
	began := time.Now()
	before := total(c.struck)

	var out bytes.Buffer
	c.submit = func(flags ...string) {
		out.Reset()
		command := []string{c.bin, "submit", "--wait", "--name", name, "--out", c.path(name)}
		c.job = c.runLocal(name, &out, slices.Concat(command, c.recipe(method), flags)...)
	}
	c.submit()
	c.strikeUntilEnd()

	var res run.Run
	if err := json.Unmarshal(out.Bytes(), &res); err != nil {
		c.t.Errorf("%s: submit printed %q: %v", name, out.String(), err)
		return
	}

	alone := c.compare(res, append(c.recipe(method), "--set", "min_nodes=1", "--backend", c.backend))
	c.compareSteps(res, alone)
	c.checkCheckpoints(name)

	c.t.Logf("%s (%s): %d steps in %.0f s, %d faults, %d rosters",
		name, method, res.Steps, time.Since(began).Seconds(), total(c.struck)-before, len(res.Rosters))
}

func total(counts map[string]int) (sum int) {
	for n := range maps.Values(counts) {
		sum += n
	}
	return sum
}

// compareSteps checks that each step has the state of the undisturbed run, so that each example
// was used exactly once.
func (c *cluster) compareSteps(res, alone run.Run) {
	want := map[uint64]string{}
	for _, m := range c.metrics(alone) {
		want[m.Step] = m.Digest
	}

	last := uint64(0)
	for _, m := range c.metrics(res) {
		if m.Step <= last || m.Digest != want[m.Step] {
			c.t.Errorf("%s: step %d follows step %d and has digest %s, want %s", res.Job, m.Step, last, m.Digest, want[m.Step])
			return
		}
		last = m.Step
	}
}

func (c *cluster) metrics(res run.Run) []train.Metrics {
	all, err := train.ReadMetrics(filepath.Join(res.Dir, run.MetricsFile))
	if err != nil || len(all) == 0 {
		c.t.Errorf("%d steps, %v", len(all), err)
	}
	return all
}

// strikeUntilEnd lets faults strike, and ends them, until the job has ended.
func (c *chaos) strikeUntilEnd() {
	next := time.Now().Add(3 * time.Second)
	for {
		due := next
		if len(c.active) > 0 && c.active[0].due.Before(next) {
			due = c.active[0].due
		}

		select {
		case <-c.job.done:
			c.endFaults(time.Time{})
			return
		case <-time.After(min(time.Second, time.Until(due))):
		}

		c.checkProgress()
		c.shareWithBob()
		c.endFaults(time.Now())

		if !c.t.Failed() && !time.Now().Before(next) {
			if c.goesOn() {
				c.strike()
			}
			next = time.Now().Add(c.between(time.Second, 6*time.Second))
		}
	}
}

func (c *chaos) checkProgress() {
	limit := *pause
	if c.last().Step == 0 {
		// Before the first step, five nodes compile at once on this machine, with empty caches.
		limit += 2 * time.Minute
	}

	if took, faults := c.currentStall(); took > limit {
		c.t.Errorf("no step for %.0f s, after: %s\n%+v", took.Seconds(), faults, c.last())
		c.job.kill()
	}
}

func (c *chaos) between(low, high time.Duration) time.Duration {
	return low + time.Duration(c.random.Int64N(int64(high-low)))
}

// strike begins the first fault in the deck for which enough machines are healthy.
func (c *chaos) strike() {
	if len(c.deck) < len(c.faults) {
		more := slices.Clone(c.faults)
		c.random.Shuffle(len(more), func(i, j int) { more[i], more[j] = more[j], more[i] })
		c.deck = append(c.deck, more...)
	}

	// In the spare time, repeated faults would only hold up the kinds that need a healthy cluster.
	if time.Now().After(c.end) {
		c.deck = slices.DeleteFunc(c.deck, func(f fault) bool { return c.struck[f.name] > 0 })
	}

	for i, f := range c.deck {
		machines := f.machines(c)
		if machines == nil {
			continue
		}

		isDeviceFault := f.name == hangsName || f.name == slowName
		if c.awaitsDeviceFaults() && !isDeviceFault {
			continue
		}

		c.deck = slices.Delete(c.deck, i, i+1)
		c.begin(f, machines)
		return
	}
}

func (c *chaos) begin(f fault, machines []string) {
	wasted := c.wasted[f.name]
	lasts := c.between(time.Second, 2*timeouts.Network) // Half of the faults outlast the timeout.
	end := f.begin(c, machines)
	a := activeFault{fault: f, machines: machines, due: time.Now().Add(lasts), end: end}
	if c.wasted[f.name] == wasted {
		c.struck[f.name]++
	}

	for _, m := range machines {
		c.busy[m]++
	}
	c.active = append(c.active, a)
	slices.SortStableFunc(c.active, func(a, b activeFault) int { return a.due.Compare(b.due) })

	what := fmt.Sprintf("%s (%s)", f.name, strings.Join(machines, ", "))
	c.t.Logf("step %d: %s, for %.1f s", c.last().Step, what, time.Until(a.due).Seconds())
	c.note(what)
}

// endFaults ends the faults that are due by now. The zero time ends all faults.
func (c *chaos) endFaults(now time.Time) {
	for len(c.active) > 0 {
		a := c.active[0]
		if !now.IsZero() && a.due.After(now) {
			return
		}

		c.active = c.active[1:]
		a.end()
		for _, m := range a.machines {
			c.busy[m]--
		}
	}
}
