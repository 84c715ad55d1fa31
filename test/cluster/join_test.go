package cluster

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"carillon/cluster/api"
)

var (
	layers = flag.Int("layers", 2, "number of layers, of 12.6 million parameters each, of the model in TestJoining")
	batch  = flag.String("batch", "lanes=12,micro_batch_size=2", "the batch of each step in TestJoining")
)

// largeLayers is a GPT-2 with layers that are large, but compile quickly.
const largeLayers = `{"model_type": "gpt2", "architectures": ["GPT2LMHeadModel"], "vocab_size": 280, "n_embd": 1024, "n_head": 16,
"n_layer": %d, "n_positions": 32, "n_inner": null, "activation_function": "gelu_new", "layer_norm_epsilon": 1e-05,
"initializer_range": 0.02, "tie_word_embeddings": true, "bos_token_id": 279, "eos_token_id": 279}`

// cardSpeed is how many bytes a second each machine receives: 400 Mbit/s.
const cardSpeed = 50e6

// TestJoining measures how long a machine needs to join the full fine-tuning of 25 million parameters (or more,
// with -layers), and whether the other machines' steps take longer meanwhile, for make bench SUITE=recovery.
func TestJoining(t *testing.T) {
	if *repetitions == 0 {
		t.Skip("with -repeat only (make bench SUITE=recovery)")
	}

	c := createChaos(t, fmt.Sprintf(largeLayers, *layers), 0.4)
	for _, name := range names(nodeNames)[:4] {
		c.hosts[name].net.limitCard(c.hosts[name], link{bytesPerSec: cardSpeed})
	}
	for _, name := range names(nodeNames)[:3] {
		c.startNode(name)
	}

	submit := append([]string{c.bin, "submit", "--wait", "--name", "large", "--out", c.path("large")}, c.recipe("full")...)
	for _, setting := range append(strings.Split(*batch, ","), "max_steps=1000000", "save_steps=1000000", "eval_steps=1000000", "nodes=3") {
		submit = append(submit, "--set", setting)
	}
	c.job = c.runLocal("large", new(bytes.Buffer), submit...)

	var joined, others, alone []time.Duration
	for range *repetitions {
		alone = append(alone, c.steadySteps(3, 2)...)
		took, steps := c.join("n4")
		joined = append(joined, took)
		others = append(others, slices.Max(steps))
		t.Logf("joined after %.1f s; the steps, of which the last is the first common one, took %v", took.Seconds(), steps)
		c.running["n4"].signal(syscall.SIGTERM)
	}

	weights, err := os.Stat(c.path("base", "model.safetensors"))
	if err != nil {
		t.Fatal(err)
	}

	// With AdamW's two moments, the state has three times the size of the weights.
	t.Logf("the network card needs %.1f s for the state", 3*float64(weights.Size())/cardSpeed)
	report(t, "a machine has joined, from when it could train", joined)
	report(t, "steps of three machines while none joins", alone)
	report(t, "the longest step while a machine joins", others)
}

// join starts a fourth machine. It returns the time from when the machine is ready until it is on the roster, and
// the durations of the job's steps up to and including the machine's first step.
func (c *chaos) join(name string) (took time.Duration, steps []time.Duration) {
	c.startNode(name)

	var ready time.Time
	steps = c.timeSteps(name+" trains", func(s api.Status, _ []time.Duration) bool {
		isReady := slices.ContainsFunc(s.Nodes, func(n api.NodeStatus) bool { return n.Name == name && n.State == "ready" })
		if isReady && ready.IsZero() {
			ready = time.Now()
		}
		if took == 0 && len(s.Roster.Members) == 4 {
			took = time.Since(ready)
		}
		return s.Record.Nodes == 4
	})
	return took, steps
}

// steadySteps waits until a number of machines has made n steps in a row, and returns their times.
func (c *chaos) steadySteps(machines, n int) []time.Duration {
	first := 0
	all := c.timeSteps(fmt.Sprintf("%d steps of %d machines", n, machines), func(s api.Status, steps []time.Duration) bool {
		if s.Record.Nodes != machines {
			// Skip the first step of the new roster, which takes longer.
			first = len(steps) + 1
		}
		return len(steps) >= first+n
	})
	return all[first:]
}

// timeSteps measures the time between steps until done accepts a status.
func (c *chaos) timeSteps(what string, done func(api.Status, []time.Duration) bool) (steps []time.Duration) {
	var last uint64
	var since time.Time
	c.poll(what, func(s api.Status) bool {
		if s.Record == nil {
			return false
		}

		if s.Record.Step > last {
			now := time.Now()
			if last > 0 {
				perStep := now.Sub(since) / time.Duration(s.Record.Step-last)
				steps = append(steps, perStep.Round(time.Millisecond))
			}
			last = s.Record.Step
			since = now
		}
		return done(s, steps)
	})
	return steps
}
