package train

import (
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"time"

	"carillon/allreduce"
	"carillon/checkpoint"
	"carillon/engine"
	"carillon/engine/enginetest"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/shard"
	"carillon/train/nettest"
	"carillon/train/roster"
)

// system is a whole job in one synctest bubble: its trainers, with links in memory, a model
// of a thousand parameters, and virtual time. A test makes the rosters itself (offer). Tests
// with a real leader are in test/sim.
type system struct {
	t     *testing.T
	spec  job.Spec
	steps uint64
	data  *shard.Set
	holds []uint64 // Config.HoldAfter of every member
	slice int      // parameters in a slice of a fetched state; 0: all
	kept  int      // finished sums that every member keeps; 0: as usual
	net   *nettest.Network

	mu         sync.Mutex // guards the fields below, and some of the members'
	members    []*member
	faults     []*fault
	current    roster.Roster
	checkpoint State // the newest checkpoint
	saves      []uint64
	allShares  bool                  // a checkpoint counts when all ranks have saved; else when the first has
	withheld   job.NodeID            // this node's share never reaches the store
	shares     map[job.NodeID]uint64 // the last step that each node saved
}

// fault is what happens to a member at a hop of a step, once.
type fault struct {
	name  string
	step  uint64
	hop   allreduce.Hop
	kill  bool // if false, the member only falls silent until its roster ends
	fired bool
}

// size is the model's number of parameters.
const size = 1000

var params = []Param{
	{Name: "a", Size: 300, Decay: true}, {Name: "b", Offset: 300, Size: 1}, {Name: "c", Offset: 301, Size: 699, Decay: true},
}

// newSystem must be called in a bubble.
func newSystem(t *testing.T) *system {
	s := &system{t: t, steps: 12, net: nettest.New(0), shares: map[job.NodeID]uint64{}}
	s.spec = job.Spec{
		Tokenization: job.Tokenization{SequenceLen: 8},
		Batching:     job.Batching{Lanes: 5, MicroBatchSize: 2, Seed: 42, MaxSteps: 12},
		Optimization: job.Optimization{
			LearningRate: 1e-2,
			LRScheduler:  "linear",
			AdamBeta1:    0.9,
			AdamBeta2:    0.999,
			AdamEpsilon:  1e-8,
			WeightDecay:  0.01,
			MaxGradNorm:  1,
		},
		AllReduce: job.AllReduce{Compression: "q8", Algorithm: "auto"},
	}
	s.data = testData(t)
	return s
}

func testData(t *testing.T) *shard.Set {
	path := filepath.Join(t.TempDir(), "data.shard")
	var examples []shard.Example
	for i := range 60 {
		e := shard.Example{Validation: i%6 == 5}
		for j := range 3 + i%6 {
			e.Tokens = append(e.Tokens, int32((i*7+j*3)%50))
		}
		examples = append(examples, e)
	}

	if _, err := shard.Build(path, shard.Info{Task: tasks.CausalLM, Vocab: 50, Blank: -1}, examples); err != nil {
		t.Fatal(err)
	}

	data, err := shard.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { data.Close() })
	return data
}

// member is a node: a Trainer with in-memory Links, Reporter, Saver and Model.
type member struct {
	*nettest.Process
	s       *system
	name    string
	id      job.NodeID
	trainer *Trainer
	stop    context.CancelFunc
	done    chan struct{}
	err     error // why Run ended; read after done
	deaf    bool  // it receives no rosters

	// system.mu guards these fields.
	dead    bool
	records []Record

	fakeModel
}

// Form implements Links.
func (m *member) Form(ctx context.Context, r roster.Roster, broken func(job.NodeID, error)) (Mesh, error) {
	mesh, err := m.Process.Form(ctx, r, broken)
	if err != nil {
		return nil, err
	}
	return mesh, nil
}

// strike injects the fault that a test has planned for a hop, if any.
func (m *member) strike(ctx context.Context, step uint64, hop allreduce.Hop, _ [][]byte) error {
	if f := m.s.fault(m.name, step, hop); f != nil {
		if f.kill {
			m.kill()
			return context.Canceled
		}
		<-ctx.Done()
	}
	return context.Cause(ctx)
}

// start starts a node from the newest checkpoint, if there is one.
func (s *system) start(name string, change ...func(*Config)) *member {
	s.t.Helper()
	m := &member{s: s, name: name, id: s.nodeID(name), done: make(chan struct{}), pace: 10 * time.Millisecond}
	m.Process = s.net.Start(m.id, name)
	m.BeforeExchange = m.strike

	cfg := Config{
		Job:       "j",
		Self:      m.id,
		Spec:      s.spec,
		Steps:     s.steps,
		Identity:  "same",
		Params:    params,
		Start:     s.newest(),
		Limits:    Limits{SliceSize: s.slice, KeptSums: s.kept},
		Model:     enginetest.Model(engine.Buckets{0, size}, &m.fakeModel),
		Data:      s.data,
		Sampler:   shard.Sampler(s.spec.SamplerConfig()),
		Links:     m,
		Reporter:  m,
		Saver:     m,
		Restore:   m.restore,
		HoldAfter: s.holds,
		Kill:      m.kill,
		Log:       slog.New(slog.NewTextHandler(s.t.Output(), nil)),
	}
	for _, c := range change {
		c(&cfg)
	}

	m.Buckets = cfg.Model.Buckets
	var err error
	if m.trainer, err = New(cfg); err != nil {
		s.t.Fatal(err)
	}

	ctx, stop := context.WithCancel(s.t.Context())
	m.stop = stop
	s.mu.Lock()
	s.members = append(s.members, m)
	s.mu.Unlock()

	s.t.Cleanup(func() {
		m.stop()
		<-m.done
	})

	go func() {
		defer close(m.done)
		defer func() {
			if p := recover(); p != nil { // A panic must fail only this test.
				s.t.Errorf("%s panics: %v\n%s", name, p, debug.Stack())
			}
		}()

		// The node's connections stay open afterwards, so that the others can finish their last all-reduce.
		m.err = m.trainer.Run(ctx)
	}()

	return m
}

// restore implements Config.Restore.
func (m *member) restore(_ context.Context, into State, _ func()) (State, error) {
	newest := m.s.newest()
	into.copyFrom(&newest)
	return into, nil
}

// nodeID returns a new id for a node.
func (s *system) nodeID(name string) job.NodeID {
	return job.NodeID(fmt.Sprintf("%s-%016x", name, len(s.members)))
}

// startAll starts n1, n2, ….
func (s *system) startAll(n int) []*member {
	var all []*member
	for i := range n {
		all = append(all, s.start(fmt.Sprintf("n%d", i+1)))
	}
	return all
}

// newest returns a copy of the newest checkpoint, or the initial state if there is none.
func (s *system) newest() State {
	s.mu.Lock()
	defer s.mu.Unlock()

	var c State
	if s.checkpoint.Step > 0 {
		c.copyFrom(&s.checkpoint)
		return c
	}

	c = State{W: make([]float32, size), M: make([]float32, size), V: make([]float32, size)}
	key := rng.NewKey(s.spec.Seed, rng.ForInit)
	for i := range c.W {
		c.W[i] = key.Uniform(uint64(i)) - 0.5
	}
	c.Digest = sha256.Sum256([]byte("start"))
	return c
}

// kill ends a node as SIGKILL does: no other node can reach it, and the connections to it
// break.
func (m *member) kill() {
	m.s.mu.Lock()
	m.dead = true
	m.s.mu.Unlock()
	m.stop()
	m.End()
}

// faultAt kills a member at a hop of a step, or silences it until the roster ends.
func (s *system) faultAt(name string, step uint64, hop allreduce.Hop, kill bool) {
	s.faults = append(s.faults, &fault{name: name, step: step, hop: hop, kill: kill})
}

func (s *system) fault(name string, step uint64, hop allreduce.Hop) *fault {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.faults {
		if f.name == name && f.step == step && f.hop == hop && !f.fired {
			f.fired = true
			return f
		}
	}
	return nil
}

func (m *member) Stepped(r Record) {
	m.s.mu.Lock()
	defer m.s.mu.Unlock()
	m.records = append(m.records, r)
}

func (m *member) Changed() {}

func (m *member) Release(func()) {}

// Save makes a checkpoint at once, and tells everybody that HEAD names it.
func (m *member) Save(st *State, rank, size int, _ bool) error {
	s := m.s
	s.mu.Lock()
	if m.id != s.withheld {
		s.shares[m.id] = st.Step
	}

	ready := 0
	for _, step := range s.shares {
		if step == st.Step {
			ready++
		}
	}
	if s.checkpoint.Step < st.Step && (!s.allShares || ready == size) {
		s.checkpoint.copyFrom(st)
		s.saves = append(s.saves, st.Step)
	}

	members := slices.Clone(s.members)
	saved := s.checkpoint.Step
	s.mu.Unlock()

	for _, o := range members {
		o.trainer.SetOrders(Orders{Saved: saved})
	}
	return nil
}

// fakeModel is a device that takes some time for each gradient.
type fakeModel struct {
	enginetest.Device
	pace     time.Duration // time per gradient
	nan      uint64        // the gradient of this call (counted from 1) is not a number
	poisoned *rng.Key      // the dropout key of a lane whose gradient is never a number, or nil
	calls    uint64
	mu       sync.Mutex // guards calls while lanes run
	broken   bool       // the device has bad memory
	wrong    bool       // it fails its self-test
}

func (l *fakeModel) SelfTest() error {
	if l.wrong {
		return engine.ErrWrongResults
	}
	return nil
}

func (l *fakeModel) Start(b *shard.Batch, dropout rng.Key, yield func() error) (engine.Pass, error) {
	<-time.After(l.pace)
	pass, err := l.Device.Start(b, dropout, yield)

	l.mu.Lock()
	defer l.mu.Unlock()

	l.calls++
	if l.calls == l.nan || (l.poisoned != nil && dropout == *l.poisoned) {
		return enginetest.NaNPass{Pass: pass}, err
	}
	return pass, err
}

func (l *fakeModel) ReadBack(name string) ([]float32, error) {
	for _, p := range params {
		if p.Name == name {
			w := slices.Clone(l.Weights[p.Offset:][:p.Size])
			if l.broken {
				w[0]++
			}
			return w, nil
		}
	}
	return nil, fmt.Errorf("no parameter %s", name)
}

// roster makes the next roster.
func (s *system) roster(kind roster.Kind, members ...*member) roster.Roster {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := roster.Roster{
		Number: job.RosterNumber{Incarnation: 1, Count: s.current.Number.Count + 1},
		Kind:   kind,
		Base:   s.current.Number,
		Reason: "test",
	}

	lanes := roster.AssignLanes(s.spec.Lanes, len(members))
	for i, m := range members {
		r.Members = append(r.Members, roster.Member{ID: m.id, Name: m.name, Lanes: lanes[i]})
	}

	s.current = r
	return r
}

// offer gives a roster to all living nodes that are not deaf, as the coordinators do.
func (s *system) offer(r roster.Roster) {
	s.mu.Lock()
	members := slices.Clone(s.members)
	s.mu.Unlock()

	for _, m := range members {
		if !m.isDead() && !m.deaf {
			m.trainer.Offer(r)
		}
	}
}

func (m *member) isDead() bool {
	m.s.mu.Lock()
	defer m.s.mu.Unlock()
	return m.dead
}

// repair acts as a minimal leader until all members have ended: after a failed all-reduce, it makes a roster of
// the living ones.
func (s *system) repair() {
	s.t.Helper()
	s.every(100*time.Millisecond, "the end", func() bool {
		living := slices.DeleteFunc(slices.Clone(s.members), func(m *member) bool { return m.isDead() || m.ended() })
		hasFailed := func(m *member) bool {
			status := m.trainer.Status()
			return status.Failed && status.Roster == s.current.Number
		}

		if len(living) > 0 && (s.current.Number.IsZero() || slices.ContainsFunc(living, hasFailed)) {
			s.offer(s.roster(roster.Forced, living...))
		}
		return len(living) == 0
	})
}

// until waits, in virtual time, for a condition.
func (s *system) until(what string, ok func() bool) {
	s.t.Helper()
	s.every(2*time.Millisecond, what, ok)
}

func (s *system) every(pause time.Duration, what string, ok func() bool) {
	s.t.Helper()
	for range 50_000 {
		if ok() {
			return
		}
		<-time.After(pause)
	}
	s.t.Fatalf("%s: not within %v%s", what, 50_000*pause, s.dump())
}

// at returns the condition that the member has done the step.
func (m *member) at(step uint64) func() bool {
	return func() bool { return m.trainer.Status().Step >= step }
}

func (m *member) ended() bool {
	select {
	case <-m.done:
		return true
	default:
		return false
	}
}

func (s *system) dump() string {
	text := ""
	for _, m := range s.members {
		text += fmt.Sprintf("\n%s: %+v ended %v dead %v", m.name, m.trainer.Status(), m.ended(), m.dead)
	}
	return text
}

// join waits until all members have ended.
func (s *system) join() {
	s.t.Helper()
	for _, m := range s.members {
		s.until(m.name+" ends", m.ended)
	}
}

// outcome is the result of a job, which no fault may change.
type outcome struct {
	step   uint64
	digest [32]byte
	state  checkpoint.Checksums
}

// checkOutcome waits for the end. Then all living nodes must have the outcome want, and
// every fault must have happened.
func (s *system) checkOutcome(want outcome) {
	s.t.Helper()
	s.join()

	live := 0
	for _, m := range s.members {
		if m.dead {
			continue
		}
		live++
		if m.err != nil {
			s.t.Errorf("%s: %v", m.name, m.err)
		}
		if got := m.outcome(); got != want {
			s.t.Errorf("%s ended at step %d with digest %.8x, want step %d and %.8x", m.name, got.step, got.digest, want.step, want.digest)
		}
	}

	for _, f := range s.faults {
		if !f.fired {
			s.t.Errorf("the fault of %s at step %d, %v, did not happen", f.name, f.step, f.hop)
		}
	}
	if live == 0 {
		s.t.Error("no node is left")
	}
}

func (m *member) outcome() outcome {
	st := &m.trainer.replica.state
	return outcome{st.Step, st.Digest, checkpoint.ChecksumsOf(st.W, st.M, st.V, 0)}
}

// oneNodeOutcome is the outcome of the same job on one node, without faults.
func oneNodeOutcome(t *testing.T, change ...func(*system)) outcome {
	t.Helper()
	var got outcome
	testtool.Bubble(t, func(t *testing.T) {
		s := newSystem(t)
		for _, c := range change {
			c(s)
		}

		m := s.start("n1")
		s.offer(s.roster(roster.Forced, m))
		s.join()
		if got = m.outcome(); m.err != nil || got.step != s.steps {
			t.Fatalf("alone: step %d of %d, error %v", got.step, s.steps, m.err)
		}
	})
	return got
}

// copyFrom makes s a deep copy of o.
func (s *State) copyFrom(o *State) {
	s.Step = o.Step
	s.Updates = o.Updates
	s.Digest = o.Digest
	s.Eval = o.Eval
	s.EvalDue = o.EvalDue
	s.W = append(s.W[:0], o.W...)
	s.M = append(s.M[:0], o.M...)
	s.V = append(s.V[:0], o.V...)
}
