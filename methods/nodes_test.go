package methods_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"

	"carillon/allreduce"
	"carillon/allreduce/ringtest"
	"carillon/engine"
	"carillon/engine/enginetest"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/rng"
	"carillon/model"
	"carillon/shard"
	"carillon/train"
	"carillon/train/roster"
)

// cluster runs the trainers of one job, linked in memory, with the lanes and integer sums
// of a real job. No node fails.
type cluster struct {
	group *ringtest.Group

	mu      sync.Mutex // guards the fields below and member.verbs
	members []*member
	saved   map[uint64]train.State // rank 0's saved states, by step
	records []train.Record         // rank 0's records
}

// member is a node: a trainer, its model and its links.
type member struct {
	*cluster
	enginetest.Device
	session *model.Session
	trainer *train.Trainer
	id      job.NodeID
	rank    int
	verbs   map[string]func(job.NodeID, []byte) ([]byte, error) // guarded by cluster.mu
}

// trainOn trains a job from a state to its end, with one node for each session.
func trainOn(t *testing.T, spec job.Spec, data *shard.Set, start train.State, sessions ...*model.Session) *cluster {
	t.Helper()
	c := &cluster{group: ringtest.New(len(sessions)), saved: map[uint64]train.State{}}
	r := roster.Roster{Number: job.RosterNumber{Incarnation: 1, Count: 1}, Kind: roster.Forced}
	lanes := roster.AssignLanes(spec.Lanes, len(sessions))

	for i, s := range sessions {
		m := &member{
			cluster: c,
			session: s,
			id:      job.NodeID(fmt.Sprintf("n%d", i)),
			rank:    i,
			verbs:   map[string]func(job.NodeID, []byte) ([]byte, error){},
		}
		c.members = append(c.members, m)
		r.Members = append(r.Members, roster.Member{ID: m.id, Lanes: lanes[i]})
	}

	for _, m := range c.members {
		var err error
		if m.trainer, err = train.New(m.config(spec, data, start)); err != nil {
			t.Fatal(err)
		}
	}

	var nodes sync.WaitGroup
	for _, m := range c.members {
		m.trainer.Offer(r)
		nodes.Go(func() {
			if err := m.trainer.Run(testtool.Context(t)); err != nil {
				t.Errorf("node %d of %d: %v", m.rank, len(sessions), err)
			}
		})
	}
	nodes.Wait()
	return c
}

// checkSame checks that all nodes end in the same state as another job's single node, and
// that each step has the same result.
func (c *cluster) checkSame(t *testing.T, one *cluster) {
	t.Helper()
	skipped := len(one.records) - len(c.records) // steps before c started
	for i, got := range c.records {
		if want := one.records[skipped+i]; got.Digest != want.Digest || got.Counters != want.Counters {
			t.Errorf("%d nodes: step %d has digest %.16s and counters %v, want %.16s and %v",
				len(c.members), got.Step, got.Digest, got.Counters, want.Digest, want.Counters)
		}
	}

	want := one.members[0].trainer.Status()
	for _, m := range c.members {
		if got := m.trainer.Status(); got.Step != want.Step || got.Digest != want.Digest {
			t.Errorf("node %d of %d ends at step %d with digest %.8x, want %d and %.8x",
				m.rank, len(c.members), got.Step, got.Digest, want.Step, want.Digest)
		}
	}
}

func (m *member) config(spec job.Spec, data *shard.Set, start train.State) train.Config {
	return train.Config{
		Job:      "j",
		Self:     m.id,
		Spec:     spec,
		Steps:    uint64(spec.MaxSteps),
		Identity: "same",
		Params:   paramsOf(m.session),
		Start:    copyOf(start),
		Model:    enginetest.Model(engine.Buckets{0, m.session.Size()}, m),
		Data:     data,
		Sampler:  shard.Sampler(spec.SamplerConfig()),
		Links:    m,
		Reporter: m,
		Saver:    m,
		Log:      slog.New(slog.DiscardHandler),
		Restore: func(context.Context, train.State, func()) (train.State, error) {
			return train.State{}, errors.New("nothing is restored here")
		},
	}
}

func paramsOf(s *model.Session) (params []train.Param) {
	for _, p := range s.Params() {
		params = append(params, train.Param{Name: p.Name, Offset: p.Offset, Size: size(p.Shape), Decay: p.Decay, Rate: p.Rate})
	}
	return params
}

func size(shape []int) int {
	n := 1
	for _, d := range shape {
		n *= d
	}
	return n
}

func copyOf(s train.State) train.State {
	s.W = slices.Clone(s.W)
	s.M = slices.Clone(s.M)
	s.V = slices.Clone(s.V)
	return s
}

// Upload copies the parameters, because several nodes may share one session.
func (m *member) Upload(flat []float32) ([]float32, error) { return flat, m.session.Upload(flat) }

func (m *member) Concurrency() int { return 1 + m.rank }

func (m *member) Start(b *shard.Batch, dropout rng.Key, _ func() error) (engine.Pass, error) {
	p := finishedPass{gradient: make([]float32, m.session.Size())}
	loss, err := m.session.Gradient(*b, dropout, p.gradient)
	p.result = engine.ResultOf(b, loss)
	return p, err
}

func (m *member) Evaluate(b *shard.Batch, _ func() error) (engine.Result, error) {
	loss, _, err := m.session.Loss(*b, nil)
	return engine.ResultOf(b, loss), err
}

// finishedPass holds no lock of its session, which other nodes share.
type finishedPass struct {
	engine.Pass // The engine calls only the methods below.
	gradient    []float32
	result      engine.Result
}

func (finishedPass) Forward(int) error       { return nil }
func (finishedPass) Close() error            { return nil }
func (p finishedPass) Result() engine.Result { return p.result }

func (p finishedPass) Backward(g *allreduce.Gradient) error {
	g.Add(0, p.gradient)
	return nil
}

func (m *member) ReadBack(name string) ([]float32, error) { return m.session.ReadBack(name) }

func (m *member) Addr() string { return "" }

// Form returns this node's mesh.
func (m *member) Form(context.Context, roster.Roster, func(job.NodeID, error)) (train.Mesh, error) {
	return mesh{m.group.Mesh(m.rank)}, nil
}

// mesh is a link without connections: there is nothing to open or close.
type mesh struct{ allreduce.Mesh }

func (mesh) Begin(uint64, uint32)               {}
func (mesh) BytesSent() uint64                  { return 0 }
func (mesh) Connect(context.Context, int) error { return nil }
func (mesh) Received(int) uint64                { return 0 }
func (mesh) Close()                             {}

// Request calls the other node's handler.
func (m *member) Request(_ context.Context, to roster.Member, verb string, payload []byte) ([]byte, error) {
	for _, o := range m.members {
		if o.id == to.ID {
			m.mu.Lock()
			answer := o.verbs[verb]
			m.mu.Unlock()
			return answer(m.id, slices.Clone(payload))
		}
	}
	return nil, fmt.Errorf("there is no node %s", to.ID)
}

// Handle sets the handler of a verb.
func (m *member) Handle(verb string, answer func(job.NodeID, []byte) ([]byte, error)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.verbs[verb] = answer
}

func (m *member) Changed() {}

func (m *member) Stepped(r train.Record) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.rank == 0 {
		m.records = append(m.records, r)
	}
}

func (m *member) Release(func()) {}

// Save keeps rank 0's copy, and tells the trainer that the state is saved.
func (m *member) Save(s *train.State, _, _ int, _ bool) error {
	m.mu.Lock()
	if m.rank == 0 {
		m.saved[s.Step] = copyOf(*s)
	}
	m.mu.Unlock()

	m.trainer.SetOrders(train.Orders{Saved: s.Step})
	return nil
}
