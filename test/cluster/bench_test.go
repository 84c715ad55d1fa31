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
	"strings"
	"sync"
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
	saveSteps   = 5 // in the runs with a failure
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
	result   func() outcome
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
	name           string
	start          func(job string) contender
	isReproducible bool // it promises one hash, whatever fails
}

// hostFailure is how a host fails.
type hostFailure struct{ host, kind string }

// samples has the figures of all runs, by what they measure.
type samples map[string][]float64

func (s samples) report(t *testing.T) {
	for _, what := range slices.Sorted(maps.Keys(s)) {
		sorted := slices.Sorted(slices.Values(s[what]))
		t.Logf("%s: median %.5g of %.5g", what, sorted[len(sorted)/2], s[what])
	}
}

// comparison runs programs in turn on the same two hosts.
type comparison struct {
	*rental
	figures samples
	hashes  map[string]string // of each program's first run, which has no failure
	jobs    int

	saveSteps int // of the next job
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

	// Carillon has launch on the laptop, so its peers have their rendezvous and their lighthouse there. Carillon runs first,
	// because it writes the job for them.
	c.startCoordinatorsOfPyTorch()
	byDefault := func(job string) contender { return c.startCarillon(job) }
	inFloat32 := func(job string) contender { return c.startCarillon(job, "--set=compression=q32", "--set=int16=false") }
	carillon := program{name: "carillon-q12", isReproducible: true, start: byDefault}
	programs := []program{
		carillon,
		{name: "ddp-float32", start: func(job string) contender { return c.startDDP(job, "float32") }},
		{name: "torchft", start: c.startTorchft},
	}

	// These differ only in what they send.
	variants := []program{
		{name: "carillon-q32", isReproducible: true, start: inFloat32},
		{name: "ddp-fp16", start: func(job string) contender { return c.startDDP(job, "fp16") }},
	}

	defer c.figures.report(t)
	for range max(*repetitions, 1) {
		c.saveSteps = benchSteps
		for _, p := range programs {
			c.measureSteps(p, "unlimited", link{})
		}
		for _, p := range slices.Concat(programs, variants) {
			c.measureSteps(p, "wan", wan)
		}

		c.saveSteps = saveSteps
		for _, kind := range []string{"killed", "silent"} {
			for _, p := range programs {
				c.measureRecovery(p, hostFailure{"h2", kind})
			}
		}

		// This host also has Carillon's coordinator. For the peers, it is like the other.
		c.measureRecovery(carillon, hostFailure{"h1", "killed"})
	}
}

func (c *comparison) start(p program, l link) contender {
	c.jobs++
	c.setLinks("h1", "h2", l)
	return p.start(fmt.Sprint(p.name, "-", c.jobs))
}

// record logs a figure, and keeps it for the medians.
func (c *comparison) record(run, what string, figure float64) {
	what = run + ": " + what
	c.t.Logf("%s: %.5g", what, figure)
	c.figures[what] = append(c.figures[what], figure)
}

// recordResult also compares the hash with that of the program's first run.
func (c *comparison) recordResult(p program, run string, result outcome) {
	c.record(run, "validation loss", result.Loss)

	first, exists := c.hashes[p.name]
	switch {
	case !exists:
		c.hashes[p.name] = result.Hash
	case result.Hash == first:
		c.record(run, "same hash", 1)
	case p.isReproducible:
		c.t.Errorf("%s has the hash %s; want %s", run, result.Hash, first)
	default:
		c.record(run, "same hash", 0)
	}
}

func (c *comparison) measureSteps(p program, linkName string, l link) {
	job := c.start(p, l)
	steps := c.observe(job, func() {})

	// The last step includes the evaluation.
	timed := slices.DeleteFunc(steps, func(o observation) bool { return o.Step < warmupSteps || o.Step == benchSteps })
	first, last := timed[0], timed[len(timed)-1]
	count := float64(last.Step - first.Step)

	run := p.name + ", " + linkName
	c.record(run, "seconds of a step", last.at.Sub(first.at).Seconds()/count)
	c.record(run, "MB sent in a step", float64(last.sent-first.sent)/1e6/count)
	c.recordResult(p, run, job.result())
}

func (c *comparison) measureRecovery(p program, failure hostFailure) {
	job := c.start(p, link{})
	steps := c.observe(job, func() {
		c.connect(failure.host, link{cut: failure.kind == "silent"})
		c.killAll(failure.host)
	})

	run := p.name + ", " + failure.host + " " + failure.kind
	next := slices.IndexFunc(steps, func(o observation) bool { return o.Nodes == 1 })
	if next < 0 {
		c.t.Fatalf("%s: the job has ended after step %d", run, steps[len(steps)-1].Step)
	}

	before, after := steps[next-1], steps[next]
	c.record(run, "seconds until the next step has ended", after.at.Sub(before.at).Seconds())
	c.record(run, "steps lost", float64(before.Step+1-after.Step))
	c.recordResult(p, run, job.result())
	c.switchOn(failure.host)
}

// observe follows a job to its end, and calls fault once, after faultStep.
func (r *rental) observe(job contender, fault func()) (steps []observation) {
	h1, h2 := r.hosts["h1"], r.hosts["h2"]

	fault = sync.OnceFunc(fault)

	var last position
	testtool.Poll(r.t, pollInterval, 15*time.Minute, "the job's end", func() bool {
		hasEnded := job.hasEnded()
		if now := job.progress(); now != last && now.Step > 0 {
			last = now
			steps = append(steps, observation{position: now, at: time.Now(), sent: h1.net.bytesSent(h2, h1)})
			if now.Step >= faultStep {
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
func (c *comparison) startCarillon(name string, flags ...string) contender {
	began := time.Now()
	c.recipe = []string{
		"recipes/data/chats.jsonl", "--base", "HuggingFaceTB/SmolLM2-135M-Instruct", "--json", "--name", name, "--out", c.path(name),
		"--answers=0", "--set=watch=none", fmt.Sprint("--set=eval_steps=", benchSteps), fmt.Sprint("--set=save_steps=", c.saveSteps),
	}
	c.recipe = append(c.recipe, flags...)
	c.launch(benchSteps)

	// A new coordinator waits for the metrics of earlier steps, and then writes several lines at once. Each of them is returned.
	isSeen := map[position]bool{}
	progress := func() (p position) {
		lines, at := c.newestMetrics()
		if at.Before(began) {
			return position{} // A host that was killed keeps the files of an earlier job.
		}

		for line := range strings.Lines(lines) {
			if err := json.Unmarshal([]byte(line), &p); err != nil {
				c.t.Fatal(err)
			}
			if !isSeen[p] {
				isSeen[p] = true
				break
			}
		}
		return p
	}

	result := func() outcome {
		res := c.awaitExit(0)
		job, err := testtool.Command(c.t, "go", "run", "../bench", "-print-job", res.Dir).Output()
		if err != nil {
			c.t.Fatal(err)
		}
		c.write("job.json", string(job))

		all := c.metrics(res)
		return outcome{Loss: *all[len(all)-1].EvalLoss, Hash: res.AdapterSHA256}
	}
	return contender{progress: progress, hasEnded: func() bool { return c.job.ended(0) }, result: result}
}

// These are the default ports of torchrun's rendezvous, and of torchft's lighthouse.
const (
	rendezvousPort = "29400"
	lighthousePort = "29510"
)

// startCoordinatorsOfPyTorch starts the store of torchrun's rendezvous, and torchft's lighthouse with its default timeouts. Their
// clients wait for them.
func (r *rental) startCoordinatorsOfPyTorch() {
	laptop := r.hosts["laptop"]

	store := fmt.Sprintf("import signal, torch.distributed as d; s = d.TCPStore(%q, %s, is_master=True); signal.pause()",
		laptop.ip, rendezvousPort)
	laptop.run(r.t, "rendezvous", nil, nil, *python, "-c", store)

	lighthouse := filepath.Join(filepath.Dir(*python), "torchft_lighthouse")
	laptop.run(r.t, "lighthouse", nil, nil, lighthouse, "--min_replicas=1", "--bind=0.0.0.0:"+lighthousePort)
}

// startDDP runs the same batches under torchrun. With its default timeouts, a lost machine would cost it 45 s, and a silent one
// half an hour. A shared TCPStore can give restarted workers stale addresses.
func (r *rental) startDDP(name, gradients string) contender {
	return r.startTorchrun(name, gradients, "TORCH_DISABLE_SHARE_RDZV_TCP_STORE=1", func(string) []string {
		return []string{
			"--nnodes=1:2", "--max-restarts=3", "--rdzv-endpoint=" + net.JoinHostPort(r.hosts["laptop"].ip, rendezvousPort),
			"--rdzv-conf=is_host=false,last_call_timeout=3,keep_alive_interval=1,keep_alive_max_attempt=3",
		}
	})
}

// startTorchft runs the same batches with a replica group on each host.
func (r *rental) startTorchft(name string) contender {
	lighthouse := "TORCHFT_LIGHTHOUSE=http://" + net.JoinHostPort(r.hosts["laptop"].ip, lighthousePort)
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
		withOwnName := []string{"unshare", "--uts", "sh", "-c", `hostname "$0" && exec "$@"`, machine} // torchft resolves it.
		torchrun := []string{*python, "-Bm", "torch.distributed.run", "--local-addr=" + h.ip, "--rdzv-backend=c10d", "--rdzv-id=" + name}
		script := []string{"test/bench/ddp.py", r.path("job.json"), r.path(name), kind}
		command := slices.Concat(withOwnName, torchrun, rendezvous(machine), script)
		agents = append(agents, h.run(r.t, name+"-"+machine, env, nil, command...))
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
