package coordinator

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"carillon/allreduce"
	"carillon/checkpoint"
	"carillon/cluster/wire"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/train"
)

// fakeNode sends heartbeats over a real connection, and reports what the test says.
type fakeNode struct {
	cluster *testCluster
	ctl     *wire.Control
	stop    context.CancelFunc
	done    chan struct{}

	mu        sync.Mutex // guards the fields below
	heartbeat wire.NodeHeartbeat
	answer    wire.NodeReply // the last reply
}

func (c *testCluster) node(name string, change ...func(*wire.NodeHeartbeat)) *fakeNode {
	id := job.NewNodeID(name)
	p := &fakeNode{cluster: c, ctl: c.control(id), done: make(chan struct{})}
	p.heartbeat = wire.NodeHeartbeat{
		Job: "j", ID: id, Name: name, Addr: "nats://127.0.0.1:1", Host: "here", PID: 7, Ready: true, Fingerprint: "aa",
		Identity: "ee", State: "ready",
	}
	for _, fn := range change {
		fn(&p.heartbeat)
	}

	ctx, cancel := context.WithCancel(context.Background())
	p.stop = cancel
	go p.run(ctx)
	c.t.Cleanup(p.kill)
	return p
}

// run sends heartbeats, and switches to each new roster at once.
func (p *fakeNode) run(ctx context.Context) {
	defer close(p.done)
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()

	for ctx.Err() == nil {
		a, err := p.ctl.SendHeartbeat(ctx, p.now())

		p.mu.Lock()
		if r := a.Roster; r != nil && p.heartbeat.Roster.Less(r.Number) {
			p.heartbeat.Roster = r.Number
			p.heartbeat.Failed = false
			p.heartbeat.Suspects = nil
		}
		p.heartbeat.Stopped = p.heartbeat.Stopped || a.Stop
		if a.Follow {
			p.heartbeat.Following = p.heartbeat.Roster
		}
		if err == nil {
			p.answer = a
			p.heartbeat.Records = slices.DeleteFunc(slices.Clone(p.heartbeat.Records), func(r train.Record) bool {
				return r.Step <= a.Recorded
			})
		}
		p.mu.Unlock()

		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
}

func (p *fakeNode) now() wire.NodeHeartbeat {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.heartbeat
}

func (p *fakeNode) last() wire.NodeReply {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.answer
}

func (p *fakeNode) set(change func(*wire.NodeHeartbeat)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change(&p.heartbeat)
}

// step reports all steps up to s as done.
func (p *fakeNode) step(s uint64) {
	p.set(func(hb *wire.NodeHeartbeat) {
		hb.Records = slices.Clone(hb.Records)
		for n := hb.Step + 1; n <= s; n++ {
			hb.Records = append(hb.Records, record(n))
		}
		hb.Step, hb.Digest = s, digestAt(s)
	})
}

// save reports a state of one chunk that this node holds. If store is true, it also
// stores the chunk.
func (p *fakeNode) save(step uint64, store bool) {
	state := fmt.Appendf(nil, "state of step %d", step)
	generation := p.now().Generation
	whole := wire.StoredChunk{
		Generation: generation, Step: step, Digest: digestAt(step),
		Chunk:  checkpoint.Chunk{Index: wire.FullState, Size: int64(len(state))},
		Hashes: checkpoint.HashesOf(nil, nil, nil), // The state is no longer than a header, so it has no parameters.
	}

	all := []wire.StoredChunk{whole}
	if store {
		sum, err := checkpoint.PutChunk(p.cluster.t.Context(), p.cluster.store, "j", generation, step, state)
		if err != nil {
			p.cluster.t.Fatal(err)
		}
		whole.Index = 0
		whole.SHA256 = sum
		all = append(all, whole)
	}
	p.set(func(hb *wire.NodeHeartbeat) { hb.Chunks = all })
}

// kill ends the node without a last heartbeat.
func (p *fakeNode) kill() {
	p.stop()
	testtool.Receive(p.cluster.t, p.done)
	p.ctl.Close()
}

func each(ps []*fakeNode, fn func(*fakeNode)) {
	for _, p := range ps {
		fn(p)
	}
}

func record(step uint64) train.Record {
	return train.Record{Step: step, Digest: digestAt(step), Counters: allreduce.Counters{4, 2, 10 << 20}}
}

func digestAt(step uint64) string { return fmt.Sprintf("%064d", step) }
