package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"

	"carillon/job"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/shard"
	"carillon/train/roster"
)

// overheadVerb is the argument with which this program starts itself as a node, to measure the per-step overhead.
const overheadVerb = "around-node"

// nodeRequest is a message to an overheadNode. The first names the shard, and the node replies with its address.
// The second has the roster.
type nodeRequest struct {
	Name   string        `json:"name"`
	Shard  string        `json:"shard"`
	Steps  int           `json:"steps"`
	Roster roster.Roster `json:"roster"`
}

// nodeReply is a message from an overheadNode. The first has its address. The second has its step times, with one
// value for each window of overheadWindow steps.
type nodeReply struct {
	ID   job.NodeID `json:"id"`
	Addr string     `json:"addr"`
	CPU  []float64  `json:"cpu"`  // processor time of all threads, milliseconds per step
	Wall []float64  `json:"wall"` // wall time, milliseconds per step
}

// The fake model has 32,768 trainable parameters, like the LoRA adapter that gradientSection times. The overhead
// can therefore be compared with the time of that gradient.
const (
	overheadSize   = 32768
	overheadLanes  = 8
	overheadWindow = 10 // steps of one measurement
)

// overheadSection measures everything in a step except the gradient, whose time in milliseconds is given for comparison.
func overheadSection(ctx context.Context, r *report, quick bool, gradient float64) error {
	r.section("Per-step overhead")
	windows := 40
	if quick {
		windows = 3
	}

	r.printf("A step without its gradient: batch, scales, quantization, sum over NATS, AdamW, digest and metrics. LoRA with %d",
		overheadSize)
	r.printf("parameters, q12, %d lanes. Each node is a process, and all its threads count. Medians over %d windows of %d steps.\n",
		overheadLanes, windows, overheadWindow)

	rows := [][]string{{"nodes", "CPU ms per node per step", "ms per step", "relative to the gradient above"}}
	for _, n := range []int{1, 2, 3} {
		cpu, wall, err := measureOverhead(ctx, n, windows)
		if err != nil {
			return fmt.Errorf("overhead of %d nodes: %w", n, err)
		}

		share := "not measured"
		if gradient > 0 {
			share = fmt.Sprintf("%.1f %%", 100*cpu/gradient)
		}
		rows = append(rows, []string{fmt.Sprint(n), fmt.Sprintf("%.2f", cpu), fmt.Sprintf("%.2f", wall), share})
	}
	r.table(rows...)
	return nil
}

// measureOverhead runs n nodes and returns the medians over their windows, in
// milliseconds per step.
func measureOverhead(ctx context.Context, n, windows int) (cpu, wall float64, err error) {
	dir, err := os.MkdirTemp("", "bench")
	if err != nil {
		return 0, 0, err
	}
	defer os.RemoveAll(dir)

	path := filepath.Join(dir, "data.shard")
	if _, err := shard.Build(path, shard.Info{Task: tasks.CausalLM, Vocab: 1000, Blank: -1}, overheadExamples()); err != nil {
		return 0, 0, err
	}

	var nodes []*child
	defer func() {
		for _, c := range nodes {
			err = errors.Join(err, c.end())
		}
	}()

	r := roster.Roster{Number: job.RosterNumber{Incarnation: 1, Count: 1}, Kind: roster.Forced, Reason: "bench"}
	lanes := roster.AssignLanes(overheadLanes, n)
	for i := range n {
		c, err := startNode(ctx)
		if err != nil {
			return 0, 0, err
		}
		nodes = append(nodes, c)

		reply, err := c.request(nodeRequest{Name: fmt.Sprintf("n%d", i+1), Shard: path, Steps: (windows + 1) * overheadWindow})
		if err != nil {
			return 0, 0, err
		}
		r.Members = append(r.Members, roster.Member{ID: reply.ID, Name: reply.ID.Name(), Addr: reply.Addr, Lanes: lanes[i]})
	}

	// The nodes start together, once each of them has the roster.
	for _, c := range nodes {
		if err := c.send(nodeRequest{Roster: r}); err != nil {
			return 0, 0, err
		}
	}

	var cpus, walls []float64
	for _, c := range nodes {
		reply, err := c.receive()
		if err != nil {
			return 0, 0, err
		}
		cpus = append(cpus, reply.CPU...)
		walls = append(walls, reply.Wall...)
	}
	return median(cpus), median(walls), nil
}

// overheadExamples returns examples that fill a batch without padding.
func overheadExamples() []shard.Example {
	key := rng.NewKey(1, rng.ForFingerprint)
	examples := make([]shard.Example, 500)
	for i := range examples {
		for j := range 128 {
			examples[i].Tokens = append(examples[i].Tokens, int32(key.Uint32(uint64(i*128+j))%1000))
		}
	}
	return examples
}

// child is a child process that answers on its standard output.
type child struct {
	cmd *exec.Cmd
	in  io.WriteCloser
	out *bufio.Reader
}

func startNode(ctx context.Context) (*child, error) {
	exe, err := os.Executable()
	if err != nil {
		return nil, err
	}
	return startChild(exec.CommandContext(ctx, exe, overheadVerb))
}

func startChild(cmd *exec.Cmd) (*child, error) {
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}

	return &child{cmd: cmd, in: in, out: bufio.NewReader(out)}, cmd.Start()
}

func (c *child) send(r nodeRequest) error { return json.NewEncoder(c.in).Encode(r) }

func (c *child) receive() (a nodeReply, err error) {
	line, err := c.out.ReadBytes('\n')
	if err != nil {
		return a, fmt.Errorf("read from the benchmark's node: %w", err)
	}
	err = json.Unmarshal(line, &a)
	return a, err
}

func (c *child) request(r nodeRequest) (nodeReply, error) {
	if err := c.send(r); err != nil {
		return nodeReply{}, err
	}
	return c.receive()
}

func (c *child) end() error {
	return errors.Join(c.in.Close(), c.cmd.Wait())
}
