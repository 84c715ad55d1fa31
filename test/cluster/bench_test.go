package cluster

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"carillon/backend"
	"carillon/internal/testtool"
	"carillon/run"
)

// This file is make bench SUITE=cluster.

var python = flag.String("python", "", "compare a cluster with PyTorch's DDP, which this Python has (make bench SUITE=cluster)")

const (
	benchSteps  = 16
	warmupSteps = 3 // are not timed
	saveSteps   = 5
	faultStep   = 7 // n2 fails after it
)

// wan is a link of 100 Mbit/s with a round trip of 20 ms.
var wan = link{bytesPerSec: 100e6 / 8, delay: 10 * time.Millisecond}

func startBench(t *testing.T) *chaos {
	if *python == "" {
		t.Skip("with -python only (make bench SUITE=cluster)")
	}
	return createChaos(t, manyPositions, 1)
}

// A contender is a running job on the machines n1 and n2. c.job ends with it, and c.running["n2"] is the second machine.
type contender struct {
	progress func() position
	result   func() outcome // also ends the job's processes
}

// position is a job's last step, and the number of machines that have run it.
type position struct {
	Step  int `json:"step"`
	Nodes int `json:"nodes"`
}

type outcome struct {
	Loss float64 `json:"loss"` // on the validation set
	Hash string  `json:"hash"`
}

// observation is taken after each step.
type observation struct {
	position
	at   time.Time
	sent int // bytes from n2 to n1 so far
}

func TestBesideDDP(t *testing.T) {
	c := startBench(t)
	c.devices = []string{"--devices", backend.CPU}
	for core, name := range []string{"n1", "n2"} {
		h := c.hosts[name]
		h.cgroup, h.cores = "", fmt.Sprint(core)
		c.hosts[name] = h
	}

	programs := []struct {
		name  string
		start func(name string) contender
	}{
		{"carillon", c.startCarillon},
		{"ddp-float32", func(name string) contender { return c.startDDP(name, "float32") }},
		{"ddp-fp16", func(name string) contender { return c.startDDP(name, "fp16") }},
	}

	undisturbed := map[string]string{}
	for i, l := range []link{{}, wan} {
		c.setLinks("n1", "n2", l)
		for _, p := range programs {
			name := p.name + "-" + []string{"unlimited", "wan"}[i]
			steps, result := c.observe(p.start(name), func() {})
			undisturbed[p.name] = result.Hash

			first, last := steps[warmupSteps-1], steps[benchSteps-2] // The last step includes the evaluation.
			count := float64(last.Step - first.Step)
			t.Logf("%s: %.2f s and %.2f MB a step; validation loss %.3f",
				name, last.at.Sub(first.at).Seconds()/count, float64(last.sent-first.sent)/1e6/count, result.Loss)
		}
	}

	for _, fault := range []string{"killed", "silent"} {
		for _, p := range programs[:2] {
			c.connect("n2", link{})
			steps, result := c.observe(p.start(p.name+"-"+fault), func() {
				c.connect("n2", link{cut: fault == "silent"})
				c.running["n2"].kill()
			})

			next := slices.IndexFunc(steps, func(o observation) bool { return o.Nodes == 1 })
			t.Logf("%s-%s: the next step after %.1f s; %d steps lost; same hash: %t", p.name, fault,
				steps[next].at.Sub(steps[faultStep-1].at).Seconds(), len(steps)-benchSteps, result.Hash == undisturbed[p.name])
		}
	}
}

// observe follows a job to its end, and calls fault once, after faultStep.
func (c *chaos) observe(job contender, fault func()) (steps []observation, _ outcome) {
	n1, n2 := c.hosts["n1"], c.hosts["n2"]

	var last position
	testtool.Poll(c.t, pollInterval, 15*time.Minute, "the job's end", func() bool {
		hasEnded := c.job.ended(0)
		if now := job.progress(); now != last && now.Step > 0 {
			last = now
			steps = append(steps, observation{position: now, at: time.Now(), sent: n1.net.bytesSent(n2, n1)})
			if len(steps) == faultStep {
				fault()
			}
		}
		return hasEnded
	})

	if len(steps) < benchSteps || steps[0].Nodes != 2 {
		c.t.Fatalf("the steps were %v", steps)
	}
	return steps, job.result()
}

// startCarillon submits SmolLM2's default LoRA job, shortened to benchSteps. Its result also writes the job for DDP.
func (c *chaos) startCarillon(name string) contender {
	c.startNode("n1")
	c.startNode("n2")

	var out bytes.Buffer
	c.job = c.runLocal(name, &out, c.bin, "submit", "recipes/data/chats.jsonl", "--base", "HuggingFaceTB/SmolLM2-135M-Instruct",
		"--wait", "--json", "--name", name, "--out", c.path(name), "--answers=0", "--set=watch=none", "--set=nodes=2", "--set=min_nodes=1",
		fmt.Sprint("--set=max_steps=", benchSteps), fmt.Sprint("--set=eval_steps=", benchSteps), fmt.Sprint("--set=save_steps=", saveSteps))

	progress := func() position {
		s := c.last()
		if s.Record == nil || !strings.HasPrefix(string(s.Job), name) {
			return position{}
		}
		return position{Step: int(s.Record.Step), Nodes: s.Record.Nodes}
	}

	result := func() outcome {
		c.running["n1"].kill()
		c.running["n2"].kill()

		var res run.Run
		if err := json.Unmarshal(out.Bytes(), &res); err != nil {
			c.t.Fatalf("submit printed %q: %v", out.String(), err)
		}

		job, err := testtool.Command(c.t, "go", "run", "../bench", "-print-job", res.Dir).Output()
		if err != nil {
			c.t.Fatal(err)
		}
		c.write("job.json", string(job))

		return outcome{Loss: *c.metrics(res)[benchSteps-1].EvalLoss, Hash: res.AdapterSHA256}
	}
	return contender{progress: progress, result: result}
}

// startDDP runs the same batches under torchrun. With its default timeouts, a lost machine would cost it 45 s, and a silent one
// half an hour. A shared TCPStore can give restarted workers stale addresses.
func (c *chaos) startDDP(name, gradients string) contender {
	env := []string{"OMP_NUM_THREADS=1", "GLOO_SOCKET_IFNAME=eth0", "HF_HUB_OFFLINE=1", "TORCH_DISABLE_SHARE_RDZV_TCP_STORE=1"}

	for _, machine := range []string{"n1", "n2"} {
		h := c.hosts[machine]
		c.running[machine] = h.run(c.t, name+"-"+machine, env, nil, *python, "-B", "-m", "torch.distributed.run",
			"--nnodes=1:2", "--max-restarts=3", "--local-addr="+h.ip,
			"--rdzv-backend=c10d", "--rdzv-id="+name, "--rdzv-endpoint="+c.hosts["n1"].ip,
			fmt.Sprintf("--rdzv-conf=is_host=%t,last_call_timeout=3,keep_alive_interval=1,keep_alive_max_attempt=3", machine == "n1"),
			"test/bench/ddp.py", c.path("job.json"), c.path(name), gradients)
	}
	c.job = c.running["n1"]

	read := func(file string, v any) error {
		text, err := os.ReadFile(c.path(name, file))
		if err != nil {
			return err
		}
		return json.Unmarshal(text, v)
	}

	progress := func() (p position) {
		_ = read("progress.json", &p) // The file is missing before the first step.
		return p
	}
	result := func() (o outcome) {
		c.running["n2"].kill()
		if err := read("result.json", &o); err != nil {
			c.t.Fatal(err)
		}
		return o
	}
	return contender{progress: progress, result: result}
}

// The model is tiny, so that the round trips decide, and not the eight nodes' share of the processor.
func TestBesideTheRing(t *testing.T) {
	c := startBench(t)
	c.devices = []string{"--devices", backend.Go}

	machines := names("n1,n2,n3,n4,n5,n6,n7,n8")
	for i, name := range machines {
		c.startNode(name)
		for _, other := range machines[:i] {
			c.setLinks(name, other, link{delay: wan.delay})
		}
	}

	for i, algorithm := range slices.Repeat([]string{"auto", "ring"}, 3) {
		name := fmt.Sprint(algorithm, i)
		job := c.submitAs("alice", name, 30, "--set=algorithm="+algorithm, "--set=lanes=8", "--set=lora.r=32",
			"--set=max_nodes=8", "--set=nodes=8", "--set=min_nodes=8")
		c.await("the job's end", func() bool { return job.ended(0) })

		var steps []time.Duration
		for _, m := range c.metrics(run.Run{Dir: c.path("alice-" + name)})[warmupSteps:] {
			steps = append(steps, seconds(m.Seconds))
		}
		report(t, "a step of eight nodes with the algorithm "+algorithm, steps)
	}
}
