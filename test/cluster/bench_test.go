package cluster

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"slices"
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
	faultStep   = 7 // a machine fails after it
)

// wan is a link of 100 Mbit/s with a round trip of 20 ms.
var wan = link{bytesPerSec: 100e6 / 8, delay: 10 * time.Millisecond}

func skipWithoutPython(t *testing.T) {
	if *python == "" {
		t.Skip("with -python only (make bench SUITE=cluster)")
	}
}

// A contender is a running job on the hosts h1 and h2. r.job ends with it.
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
	sent int // bytes from h2 to h1 so far
}

func TestBesideDDP(t *testing.T) {
	skipWithoutPython(t)
	r := newRental(t)
	for core, name := range names("h1,h2") {
		h := r.hosts[name]
		h.cores = fmt.Sprint(core)
		r.hosts[name] = h
	}
	r.switchOn("h1", "h2")
	r.list("h1", "h2")

	programs := []struct {
		name  string
		start func(name string) contender
	}{
		{"carillon", r.startCarillon},
		{"ddp-float32", func(name string) contender { return r.startDDP(name, "float32") }},
		{"ddp-fp16", func(name string) contender { return r.startDDP(name, "fp16") }},
	}

	undisturbed := map[string]string{}
	for i, l := range []link{{}, wan} {
		r.setLinks("h1", "h2", l)
		for _, p := range programs {
			name := p.name + "-" + []string{"unlimited", "wan"}[i]
			contender := p.start(name)
			steps := r.observe(contender, func() {})
			result := contender.result()
			undisturbed[p.name] = result.Hash

			first, last := steps[warmupSteps-1], steps[benchSteps-2] // The last step includes the evaluation.
			count := float64(last.Step - first.Step)
			t.Logf("%s: %.2f s and %.2f MB a step; validation loss %.3f",
				name, last.at.Sub(first.at).Seconds()/count, float64(last.sent-first.sent)/1e6/count, result.Loss)
		}
	}
	r.setLinks("h1", "h2", link{})

	// h1 also has Carillon's coordinator, and torchrun's rendezvous.
	for _, fault := range []struct{ host, kind string }{{"h2", "killed"}, {"h2", "silent"}, {"h1", "killed"}} {
		for _, p := range programs[:2] {
			name := p.name + "-" + fault.host + "-" + fault.kind
			contender := p.start(name)
			steps := r.observe(contender, func() {
				r.connect(fault.host, link{cut: fault.kind == "silent"})
				r.killAll(fault.host)
				if survivor := r.running["ddp-h2"]; fault.host == "h1" && survivor.alive() {
					r.job = survivor
				}
			})

			if next := slices.IndexFunc(steps, func(o observation) bool { return o.Nodes == 1 }); next >= 0 {
				isSame := contender.result().Hash == undisturbed[p.name]
				t.Logf("%s: the next step after %.1f s; %d steps lost; same hash: %t", name,
					steps[next].at.Sub(steps[faultStep-1].at).Seconds(), len(steps)-benchSteps, isSame)
			} else {
				t.Logf("%s: the job has ended after step %d: %s", name, steps[len(steps)-1].Step, lastLines(r.job.text(), 1))
			}
			r.switchOn(fault.host)
		}
	}
}

// observe follows a job to its end, and calls fault once, after faultStep.
func (r *rental) observe(job contender, fault func()) (steps []observation) {
	h1, h2 := r.hosts["h1"], r.hosts["h2"]

	var last position
	testtool.Poll(r.t, pollInterval, 15*time.Minute, "the job's end", func() bool {
		hasEnded := r.job.ended(0)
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

// startCarillon launches SmolLM2's default LoRA job, shortened to benchSteps. Its result also writes the job for DDP.
func (r *rental) startCarillon(name string) contender {
	began := time.Now()
	r.recipe = []string{
		"recipes/data/chats.jsonl", "--base", "HuggingFaceTB/SmolLM2-135M-Instruct", "--json", "--name", name, "--out", r.path(name),
		"--answers=0", "--set=watch=none", fmt.Sprint("--set=eval_steps=", benchSteps), fmt.Sprint("--set=save_steps=", saveSteps),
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
	return contender{progress: progress, result: result}
}

// startDDP runs the same batches under torchrun. With its default timeouts, a lost machine would cost it 45 s, and a silent one
// half an hour. A shared TCPStore can give restarted workers stale addresses.
func (r *rental) startDDP(name, gradients string) contender {
	env := []string{"OMP_NUM_THREADS=1", "GLOO_SOCKET_IFNAME=eth0", "HF_HUB_OFFLINE=1", "TORCH_DISABLE_SHARE_RDZV_TCP_STORE=1"}

	for _, machine := range []string{"h1", "h2"} {
		h := r.hosts[machine]
		r.running["ddp-"+machine] = h.run(r.t, name+"-"+machine, env, nil, *python, "-B", "-m", "torch.distributed.run",
			"--nnodes=1:2", "--max-restarts=3", "--local-addr="+h.ip,
			"--rdzv-backend=c10d", "--rdzv-id="+name, "--rdzv-endpoint="+r.hosts["h1"].ip,
			fmt.Sprintf("--rdzv-conf=is_host=%t,last_call_timeout=3,keep_alive_interval=1,keep_alive_max_attempt=3", machine == "h1"),
			"test/bench/ddp.py", r.path("job.json"), r.path(name), gradients)
	}
	r.job = r.running["ddp-h1"]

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
	result := func() (o outcome) {
		r.running["ddp-h2"].kill()
		if err := read("result.json", &o); err != nil {
			r.t.Fatal(err)
		}
		return o
	}
	return contender{progress: progress, result: result}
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
