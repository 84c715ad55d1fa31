package cluster

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"carillon/backend"
	"carillon/internal/testtool"
	"carillon/run"
)

// This file is make bench SUITE=cluster.

var python = flag.String("python", "", "compare a cluster with DDP and torchft, which this Python has (make bench SUITE=cluster)")

const (
	benchSteps  = 16
	warmupSteps = 3 // are not timed
	saveSteps   = 5
	faultStep   = 7 // a machine fails after it
)

// wan is a link of 100 Mbit/s with a round trip of 20 ms.
var wan = link{bytesPerSec: 100e6 / 8, delay: 10 * time.Millisecond}

func skipWithoutPython(t *testing.T) {
	if *python == "" {
		t.Skip("with -python only (make bench SUITE=cluster)")
	}
}

// A contender is a running job on the hosts h1 and h2.
type contender struct {
	progress func() position
	hasEnded func() bool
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
	sent int // bytes from h2 to h1 so far
}

// A program is one side of the comparison. Its start gets a new name for each job.
type program struct {
	name  string
	start func(job string) contender
}

// hostFailure is how a host fails. The host h1 also has Carillon's coordinator, torchrun's rendezvous, or torchft's lighthouse.
type hostFailure struct{ host, kind string }

// samples has the figures of all runs, by what they measure.
type samples map[string][]float64

func (s samples) add(job, what string, figure float64) {
	s[job+": "+what] = append(s[job+": "+what], figure)
}

func (s samples) report(t *testing.T) {
	for _, what := range slices.Sorted(maps.Keys(s)) {
		sorted := slices.Sorted(slices.Values(s[what]))
		t.Logf("%s: median %.4g of %.4g", what, sorted[len(sorted)/2], s[what])
	}
}

// comparison runs programs in turn on the same two hosts.
type comparison struct {
	*rental
	figures samples
	hashes  map[string]string // of each program's run without a failure
	jobs    int
}

func TestBesidePyTorch(t *testing.T) {
	skipWithoutPython(t)
	c := comparison{rental: newRental(t), figures: samples{}, hashes: map[string]string{}}
	for core, name := range names("h1,h2") {
		h := c.hosts[name]
		h.cores = fmt.Sprint(core)
		c.hosts[name] = h
	}
	c.switchOn("h1", "h2")
	c.list("h1", "h2")

	// The first program also writes the job for its peers. The variants recover as the first two do.
	programs := []program{
		{"carillon-q8", func(job string) contender { return c.startCarillon(job, "q8") }},
		{"ddp-float32", func(job string) contender { return c.startDDP(job, "float32") }},
		{"torchft", c.startTorchft},
	}
	variants := []program{
		{"carillon-q32", func(job string) contender { return c.startCarillon(job, "q32") }},
		{"ddp-fp16", func(job string) contender { return c.startDDP(job, "fp16") }},
	}

	defer c.figures.report(t)
	for range max(*repetitions, 1) {
		for _, p := range slices.Concat(programs, variants) {
			c.measureSteps(p, "unlimited", link{})
			c.measureSteps(p, "wan", wan)
		}

		for _, failure := range []hostFailure{{"h2", "killed"}, {"h2", "silent"}, {"h1", "killed"}} {
			for _, p := range programs {
				c.measureRecovery(p, failure)
			}
		}
	}
}

func (c *comparison) start(p program, l link) contender {
	c.jobs++
	c.setLinks("h1", "h2", l)
	return p.start(fmt.Sprint(p.name, "-", c.jobs))
}

func (c *comparison) measureSteps(p program, linkName string, l link) {
	job := c.start(p, l)
	steps := c.observe(job, func() {})
	result := job.result()
	c.hashes[p.name] = result.Hash

	first, last := steps[warmupSteps-1], steps[benchSteps-2] // The last step includes the evaluation.
	count := float64(last.Step - first.Step)
	step := last.at.Sub(first.at).Seconds() / count

	name := p.name + ", " + linkName
	c.t.Logf("%s: %.2f s a step; validation loss %.4f", name, step, result.Loss)
	c.figures.add(name, "seconds of a step", step)
	c.figures.add(name, "MB sent in a step", float64(last.sent-first.sent)/1e6/count)
	c.figures.add(name, "validation loss", result.Loss)
}

func (c *comparison) measureRecovery(p program, failure hostFailure) {
	job := c.start(p, link{})
	steps := c.observe(job, func() {
		c.connect(failure.host, link{cut: failure.kind == "silent"})
		c.killAll(failure.host)
	})
	defer c.switchOn(failure.host)

	name := p.name + ", " + failure.host + " " + failure.kind
	next := slices.IndexFunc(steps, func(o observation) bool { return o.Nodes == 1 })
	if next < 0 {
		c.t.Logf("%s: the job has ended after step %d", name, steps[len(steps)-1].Step)
		return
	}

	pause := steps[next].at.Sub(steps[faultStep-1].at).Seconds()
	c.t.Logf("%s: the next step after %.1f s; same hash: %t", name, pause, job.result().Hash == c.hashes[p.name])
	c.figures.add(name, "seconds until the next step has ended", pause)
	c.figures.add(name, "steps lost", float64(len(steps)-benchSteps))
}

// observe follows a job to its end, and calls fault once, after faultStep.
func (r *rental) observe(job contender, fault func()) (steps []observation) {
	h1, h2 := r.hosts["h1"], r.hosts["h2"]

	var last position
	testtool.Poll(r.t, pollInterval, 15*time.Minute, "the job's end", func() bool {
		hasEnded := job.hasEnded()
		if now := job.progress(); now != last && now.Step > 0 {
			last = now
			steps = append(steps, observation{position: now, at: time.Now(), sent: h1.net.bytesSent(h2, h1)})
			if len(steps) == faultStep {
				fault()
			}
		}
		return hasEnded
	})

	if len(steps) < faultStep || steps[0].Nodes != 2 {
		r.t.Fatalf("the steps were %v", steps)
	}
	return steps
}

// startCarillon launches SmolLM2's default LoRA job, shortened to benchSteps. Its result also writes the job for PyTorch.
func (r *rental) startCarillon(name, compression string) contender {
	began := time.Now()
	r.recipe = []string{
		"recipes/data/chats.jsonl", "--base", "HuggingFaceTB/SmolLM2-135M-Instruct", "--json", "--name", name, "--out", r.path(name),
		"--answers=0", "--set=watch=none", fmt.Sprint("--set=eval_steps=", benchSteps), fmt.Sprint("--set=save_steps=", saveSteps),
		"--set=compression=" + compression,
	}
	r.launch(benchSteps)

	// A host that was killed keeps the files of an earlier job.
	progress := func() position {
		m, at := r.lastStep()
		if at.Before(began) {
			return position{}
		}
		return position{Step: int(m.Step), Nodes: m.Nodes}
	}

	result := func() outcome {
		res := r.awaitExit(0)
		job, err := testtool.Command(r.t, "go", "run", "../bench", "-print-job", res.Dir).Output()
		if err != nil {
			r.t.Fatal(err)
		}
		r.write("job.json", string(job))

		all := r.metrics(res)
		return outcome{Loss: *all[len(all)-1].EvalLoss, Hash: res.AdapterSHA256}
	}
	return contender{progress: progress, hasEnded: func() bool { return r.job.ended(0) }, result: result}
}

// startDDP runs the same batches under torchrun. With its default timeouts, a lost machine would cost it 45 s, and a silent one
// half an hour. A shared TCPStore can give restarted workers stale addresses.
func (r *rental) startDDP(name, gradients string) contender {
	return r.startTorchrun(name, gradients, "TORCH_DISABLE_SHARE_RDZV_TCP_STORE=1", func(machine string) []string {
		return []string{
			"--nnodes=1:2", "--max-restarts=3", "--rdzv-endpoint=" + r.hosts["h1"].ip,
			fmt.Sprintf("--rdzv-conf=is_host=%t,last_call_timeout=3,keep_alive_interval=1,keep_alive_max_attempt=3", machine == "h1"),
		}
	})
}

// lighthousePort is the default port of torchft's coordinator.
const lighthousePort = "29510"

// startTorchft runs the same batches with a replica group on each host, and the lighthouse's default timeouts.
func (r *rental) startTorchft(name string) contender {
	program := filepath.Join(filepath.Dir(*python), "torchft_lighthouse")
	r.running["lighthouse"] = r.hosts["h1"].run(r.t, name+"-lighthouse", nil, nil, program, "--min_replicas=1",
		"--bind=0.0.0.0:"+lighthousePort)

	lighthouse := "TORCHFT_LIGHTHOUSE=http://" + net.JoinHostPort(r.hosts["h1"].ip, lighthousePort)
	return r.startTorchrun(name, "torchft", lighthouse, func(machine string) []string {
		return []string{"--nnodes=1", "--rdzv-endpoint=" + r.hosts[machine].ip, "--rdzv-conf=is_host=true"}
	})
}

// startTorchrun runs test/bench/ddp.py on both hosts, with one more environment variable. rendezvous gives a host's flags.
func (r *rental) startTorchrun(name, kind, variable string, rendezvous func(machine string) []string) contender {
	env := []string{"OMP_NUM_THREADS=1", "GLOO_SOCKET_IFNAME=eth0", "HF_HUB_OFFLINE=1", variable}

	var agents []*process
	for _, machine := range names("h1,h2") {
		h := r.hosts[machine]
		torchrun := []string{*python, "-Bm", "torch.distributed.run", "--local-addr=" + h.ip, "--rdzv-backend=c10d", "--rdzv-id=" + name}
		script := []string{"test/bench/ddp.py", r.path("job.json"), r.path(name), kind}
		agents = append(agents, h.run(r.t, name+"-"+machine, env, nil, slices.Concat(torchrun, rendezvous(machine), script)...))
	}

	read := func(file string, v any) error {
		text, err := os.ReadFile(r.path(name, file))
		if err != nil {
			return err
		}
		return json.Unmarshal(text, v)
	}

	progress := func() (p position) {
		_ = read("progress.json", &p) // The file is missing before the first step.
		return p
	}
	hasEnded := func() bool { return !slices.ContainsFunc(agents, (*process).alive) }
	result := func() (o outcome) {
		if lighthouse := r.running["lighthouse"]; lighthouse != nil {
			lighthouse.kill()
		}
		if err := read("result.json", &o); err != nil {
			r.t.Fatal(err)
		}
		return o
	}
	return contender{progress: progress, hasEnded: hasEnded, result: result}
}

// The model is tiny, so that the round trips decide, and not the eight nodes' share of the processor.
func TestBesideTheRing(t *testing.T) {
	skipWithoutPython(t)
	c := createChaos(t, manyPositions, 1)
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
