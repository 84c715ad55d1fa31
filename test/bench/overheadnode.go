package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"syscall"
	"time"

	"carillon/allreduce"
	"carillon/cluster/wire"
	"carillon/engine"
	"carillon/engine/enginetest"
	"carillon/job"
	"carillon/job/rng"
	"carillon/shard"
	"carillon/train"
)

// overheadNode runs a node that measures the cost of a step apart from the model. Its trainer, network connections
// and data loading are real, but the model is fake, and returns a constant gradient.
func overheadNode(in io.Reader, out io.Writer) error {
	requests := json.NewDecoder(in)
	replies := json.NewEncoder(out)

	var r nodeRequest
	if err := requests.Decode(&r); err != nil {
		return err
	}

	data, err := shard.Open(r.Shard)
	if err != nil {
		return err
	}
	defer data.Close()

	log := slog.New(slog.DiscardHandler)
	id := job.NewNodeID(r.Name)
	l, err := wire.Open(wire.Config{Job: "bench", Self: id, Listen: "127.0.0.1:0", Log: log})
	if err != nil {
		return err
	}
	defer l.Close()

	if err := replies.Encode(nodeReply{ID: id, Addr: l.Addr()}); err != nil {
		return err
	}

	n := &node{gradient: testGradient()}
	n.trainer, err = train.New(n.config(id, r.Steps, data, wire.TrainLinks{Links: l}, log))
	if err != nil {
		return err
	}

	if err := requests.Decode(&r); err != nil {
		return err
	}
	n.trainer.Offer(r.Roster)
	if err := n.trainer.Run(context.Background()); err != nil {
		return err
	}

	if err := replies.Encode(nodeReply{CPU: n.cpu, Wall: n.wall}); err != nil {
		return err
	}

	// Keep running until the parent closes the input, because slower nodes may still request the last gradient sum.
	_, _ = io.Copy(io.Discard, in)
	return nil
}

// node implements a device, a train.Reporter and a train.Saver, all of which take almost no time.
type node struct {
	enginetest.Device
	trainer  *train.Trainer
	gradient []float32
	cpu      []float64     // processor milliseconds per step, for each window of overheadWindow steps
	wall     []float64     // the same in wall time
	usage    time.Duration // processor time at the start of the window
	began    time.Time
}

// testGradient returns random values whose magnitude is typical of a gradient.
func testGradient() []float32 {
	key := rng.NewKey(2, rng.ForFingerprint)
	g := make([]float32, overheadSize)
	for i := range g {
		g[i] = (key.Uniform(uint64(i)) - 0.5) / 64
	}
	return g
}

func (n *node) config(id job.NodeID, steps int, data *shard.Set, l train.Links, log *slog.Logger) train.Config {
	spec := job.Spec{
		Tokenization: job.Tokenization{SequenceLen: 128},
		Batching:     job.Batching{Lanes: overheadLanes, MicroBatchSize: 1, LengthBuckets: []int{128}, MaxSteps: steps, Seed: 42},
		Optimization: job.Optimization{
			LearningRate: 1e-4,
			LRScheduler:  "constant",
			AdamBeta1:    0.9,
			AdamBeta2:    0.999,
			AdamEpsilon:  1e-8,
			MaxGradNorm:  1,
		},
		AllReduce: job.AllReduce{Compression: "q12", Algorithm: "auto"},
	}

	return train.Config{
		Job:      "bench",
		Self:     id,
		Spec:     spec,
		Steps:    uint64(steps),
		Identity: "bench",
		Params:   []train.Param{{Name: "all", Size: overheadSize}},
		Start:    train.State{W: make([]float32, overheadSize), M: make([]float32, overheadSize), V: make([]float32, overheadSize)},
		Model:    enginetest.Model(engine.Buckets{0, overheadSize}, n),
		Data:     data,
		Sampler:  shard.Sampler(spec.SamplerConfig()),
		Links:    l,
		Reporter: n,
		Saver:    n,
		Restore: func(context.Context, train.State, func()) (train.State, error) {
			return train.State{}, fmt.Errorf("there is no checkpoint")
		},
		Log: log,
	}
}

func (n *node) Start(b *shard.Batch, _ rng.Key, _ func() error) (engine.Pass, error) {
	return constantPass{batch: b, gradient: n.gradient}, nil
}

// constantPass is a pass that returns a precomputed gradient.
type constantPass struct {
	engine.Pass // The engine calls only the methods below.
	batch       *shard.Batch
	gradient    []float32
}

func (constantPass) Forward(int) error       { return nil }
func (constantPass) Close() error            { return nil }
func (p constantPass) Result() engine.Result { return engine.ResultOf(p.batch, 5) }

func (p constantPass) Backward(g *allreduce.Gradient) error {
	g.Add(0, p.gradient)
	return nil
}

// Stepped records the mean step time after each window of overheadWindow steps. It skips the first window, which is
// a warm-up.
func (n *node) Stepped(r train.Record) {
	if r.Step%overheadWindow != 0 {
		return
	}

	usage := processTime()
	now := time.Now()
	if !n.began.IsZero() {
		n.cpu = append(n.cpu, float64(usage-n.usage)/float64(time.Millisecond)/overheadWindow)
		n.wall = append(n.wall, float64(now.Sub(n.began))/float64(time.Millisecond)/overheadWindow)
	}

	n.usage = usage
	n.began = now
}

func (n *node) Changed() {}

func (n *node) Release(func()) {}

// Save stores nothing. It tells the trainer that the final checkpoint is saved, as a leader would, so that Run returns.
func (n *node) Save(s *train.State, _, _ int, _ bool) error {
	n.trainer.SetOrders(train.Orders{Saved: s.Step})
	return nil
}

// processTime returns the processor time of all threads of this process.
func processTime() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
