package sim

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/ledger"
	"carillon/internal/cluster/leader"
	"carillon/internal/cluster/wire"
	"carillon/internal/testing/nettest"
	"carillon/job"
	"carillon/train/roster"
)

// coordinators stands in for raft: it has the one true ledger, and elects a coordinator while a
// majority runs. A coordinator that was paused has an old ledger, and may believe that it leads.
type coordinators struct {
	w         *world
	machine   string // the name of their end of the network
	permanent bool   // see leader.Config

	mu       sync.Mutex // guards the fields below
	dir      string
	all      []*coordinator
	controls []*control
	state    ledger.State
	term     uint64
	elected  *coordinator
}

// electionTimeout is how often the coordinators notice who is missing.
const electionTimeout = 300 * time.Millisecond

func (w *world) startCoordinators(machine string, n int, permanent bool) *coordinators {
	g := &coordinators{w: w, machine: machine, permanent: permanent, dir: w.t.TempDir(), all: make([]*coordinator, n)}
	for i := range n {
		g.start(i)
	}
	w.spawn(func() {
		for sleep(w.ctx, electionTimeout) {
			g.elect()
		}
	})
	return g
}

// start starts coordinator i. It kills the one that ran before.
func (g *coordinators) start(i int) {
	name := fmt.Sprintf("%s%d", g.machine, i+1)
	c := &coordinator{Process: g.w.net.Start(job.NewNodeID(name), g.machine), group: g, changed: make(chan struct{}, 1)}
	ctx, cancel := context.WithCancel(g.w.ctx)
	c.kill = func() { c.End(); cancel() }
	context.AfterFunc(ctx, c.End)
	c.state.Store(&ledger.State{})
	g.mu.Lock()
	defer g.mu.Unlock()
	c.Leader = leader.New(leader.Config{
		ID: name, Ledger: replica{c}, Hub: replica{c}, Store: g.w.bucket.open(c.Process, new(atomic.Bool)),
		Permanent: g.permanent, StoreAddr: "bucket",
		OutputDir: filepath.Join(g.dir, name), LeaderAddr: func() string { return "" }, Kill: c.kill, Patience: 2 * time.Second,
		Log: g.w.log.With("coordinator", name),
	})
	if g.all[i] != nil {
		g.all[i].kill()
	}
	g.all[i] = c
	g.w.spawn(func() { c.Leader.Run(ctx); c.Wait() })
}

// loseLedger starts all coordinators again, with empty disks and a recovered state.
func (g *coordinators) loseLedger(recovered ledger.State) {
	for _, c := range g.list() {
		c.kill()
	}
	g.mu.Lock()
	g.state, g.term, g.elected, g.dir = recovered, 0, nil, g.w.t.TempDir()
	g.mu.Unlock()
	g.w.judge.forgetQuarantines()
	for i := range g.list() {
		g.start(i)
	}
}

func (g *coordinators) list() []*coordinator {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.all)
}

// elect elects another coordinator if the leader does not run, and tells those that run.
func (g *coordinators) elect() {
	g.mu.Lock()
	defer g.mu.Unlock()
	running := g.running()
	switch {
	case 2*len(running) <= len(g.all):
		g.elected = nil
	case !slices.Contains(running, g.elected):
		g.term++
		g.elected = running[int(g.term)%len(running)]
	}
	g.replicate(running)
}

// running returns the coordinators that are neither dead nor paused. g.mu is held.
func (g *coordinators) running() []*coordinator {
	return slices.DeleteFunc(slices.Clone(g.all), func(c *coordinator) bool { return !c.IsRunning() })
}

// replicate gives the ledger and the term to some coordinators. g.mu is held.
func (g *coordinators) replicate(to []*coordinator) {
	state := g.state
	for _, c := range to {
		term := uint64(0)
		if c == g.elected {
			term = g.term
		}
		c.state.Store(&state)
		if c.term.Swap(term) != term {
			c.signal()
		}
	}
}

// apply applies an entry of a coordinator, if that is the elected one.
func (g *coordinators) apply(c *coordinator, e ledger.Entry) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	running := g.running()
	if c != g.elected || 2*len(running) <= len(g.all) {
		return ledger.ErrNotLeader
	}
	before := g.state
	if err := g.state.Apply(e); err != nil {
		return err
	}
	g.w.judge.sawEntry(e, before.Jobs[e.Job], g.state.Jobs[e.Job])
	g.replicate(running)
	for _, c := range running {
		c.signal()
	}
	return nil
}

// ledger returns the true state.
func (g *coordinators) ledger() *ledger.State {
	g.mu.Lock()
	defer g.mu.Unlock()
	state := g.state
	return &state
}

// current returns the script's oldest open job, or nil.
func (g *coordinators) current() *ledger.Job {
	for _, j := range g.ledger().OpenJobs() {
		if j.ID != neighbour {
			return j
		}
	}
	return nil
}

// leading returns the elected coordinator if it runs, else nil.
func (g *coordinators) leading() *coordinator {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.elected == nil || !g.elected.IsRunning() {
		return nil
	}
	return g.elected
}

// ask sends a user's request to the leader, and repeats it until there is one.
func (g *coordinators) ask(request func(*leader.Leader) error) error {
	for {
		var notLeader *wire.NotLeaderError
		if c := g.leading(); c != nil {
			if err := request(c.Leader); !errors.As(err, &notLeader) && !errors.Is(err, context.DeadlineExceeded) {
				return err
			}
		}
		if !sleep(g.w.ctx, 100*time.Millisecond) {
			return g.w.ctx.Err()
		}
	}
}

// status asks once for a job's status.
func (g *coordinators) status(id job.ID) (api.Status, error) {
	if c := g.leading(); c != nil {
		return c.Status(id)
	}
	return api.Status{}, wire.ErrNoLeader
}

// coordinator is a process that runs a real Leader.
type coordinator struct {
	*nettest.Process
	*leader.Leader
	group   *coordinators
	kill    func()
	state   atomic.Pointer[ledger.State]
	term    atomic.Uint64
	changed chan struct{}
}

// signal tells the coordinator's loop that the ledger or the leadership has changed.
func (c *coordinator) signal() {
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

// replica is a coordinator's leader.Ledger and leader.Hub.
type replica struct{ *coordinator }

func (r replica) State() ledger.State       { return *r.state.Load() }
func (r replica) Term() uint64              { return r.term.Load() }
func (r replica) Addr() string              { return string(r.ID) }
func (r replica) Refuse(string, job.NodeID) {}

// Changes is called in each turn of the leader's loop, so this is where a paused one stands still.
func (r replica) Changes() <-chan struct{} {
	_ = r.Process.Run(context.Background()) // if it has ended, so has the loop's context
	return r.changed
}

// Propose takes a round trip. The entry may be applied although its proposer dies before the answer.
func (r replica) Propose(ctx context.Context, e ledger.Entry) error {
	data, err := e.Encode()
	if err == nil {
		e, err = ledger.Decode(data)
	}
	if err != nil {
		return err
	}
	delay := time.Millisecond + r.group.w.latency
	if !sleep(ctx, delay) || r.Process.Run(ctx) != nil {
		return ledger.ErrNotLeader
	}
	err = r.group.apply(r.coordinator, e)
	if !sleep(ctx, delay) || r.Process.Run(ctx) != nil {
		return ledger.ErrNotLeader
	}
	return err
}

// PublishRoster sends a roster to the nodes that the coordinator reaches now.
func (r replica) PublishRoster(id job.ID, next roster.Roster) error {
	r.group.mu.Lock()
	controls := slices.Clone(r.group.controls)
	r.group.mu.Unlock()
	for _, c := range controls {
		if c.job == id && !r.group.w.lossy && r.group.w.net.Reach(r.Process, c.from) {
			c.receiveRoster(next)
		}
	}
	return nil
}
