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
	"carillon/cluster/leader"
	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/internal/timeouts"
	"carillon/job"
	"carillon/train/nettest"
	"carillon/train/roster"
)

// coordinators replaces Raft. It holds the authoritative ledger, and elects a leader while a majority of the
// coordinators runs. A coordinator that was paused has a stale ledger, and may believe that it still leads.
type coordinators struct {
	w         *world
	machine   string        // the machine name that all coordinators share in the network
	permanent bool          // see leader.Config
	maxWait   time.Duration // likewise

	mu       sync.Mutex // guards the fields below
	dir      string
	ledgerID string // see leader.Config
	all      []*coordinator
	controls []*control
	state    ledger.State
	term     uint64
	elected  *coordinator
	heard    time.Time // when the elected coordinator was last seen running
}

// temporaryMaxWait is the leader.Config.MaxWait of a cluster that carillon launch has started.
const temporaryMaxWait = 20 * time.Minute

// electionInterval is the interval at which the coordinators check whether they need a new leader.
const electionInterval = 300 * time.Millisecond

func (w *world) startCoordinators(machine string, n int, permanent bool, maxWait time.Duration) *coordinators {
	g := &coordinators{w: w, machine: machine, permanent: permanent, maxWait: maxWait, dir: w.t.TempDir(), all: make([]*coordinator, n)}
	for i := range n {
		g.start(i)
	}

	w.spawn(func() {
		for sleep(w.ctx, electionInterval) {
			g.elect()
		}
	})
	return g
}

// start starts coordinator i, and kills its previous process, if any.
func (g *coordinators) start(i int) {
	name := fmt.Sprintf("%s%d", g.machine, i+1)
	c := &coordinator{Process: g.w.net.Start(job.NewNodeID(name), g.machine), cluster: g, changed: make(chan struct{}, 1)}

	ctx, cancel := context.WithCancel(g.w.ctx)
	c.kill = func() {
		c.End()
		cancel()
	}
	context.AfterFunc(ctx, c.End)
	c.state.Store(&ledger.State{})

	g.mu.Lock()
	defer g.mu.Unlock()

	c.Leader = leader.New(leader.Config{
		ID:        name,
		Ledger:    replica{c},
		Hub:       replica{c},
		Store:     g.w.bucket.open(c.Process, new(atomic.Bool)),
		Permanent: g.permanent,
		MaxWait:   g.maxWait,
		LedgerID:  g.ledgerID,
		StoreAddr: "bucket",
		OutputDir: filepath.Join(g.dir, name),
		Kill:      c.kill,
		Patience:  timeouts.Suspect,
		Log:       g.w.log.With("coordinator", name),
	})

	if g.all[i] != nil {
		g.all[i].kill()
	}
	g.all[i] = c

	g.w.spawn(func() {
		c.Leader.Run(ctx)
		c.Wait()
	})
}

// loseLedger starts all coordinators again, with empty disks and a recovered state.
func (g *coordinators) loseLedger(recovered ledger.State) {
	for _, c := range g.list() {
		c.kill()
	}

	g.mu.Lock()
	g.state = recovered
	g.term = 0
	g.elected = nil
	g.dir = g.w.t.TempDir()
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

// elect replaces a leader that is dead, or was paused for the election timeout, and sends the outcome to the running coordinators.
func (g *coordinators) elect() {
	g.mu.Lock()
	defer g.mu.Unlock()

	running := g.running()
	switch {
	case !g.isMajority(running):
		g.elected = nil
	case slices.Contains(running, g.elected):
		g.heard = time.Now()
	case g.elected == nil || !g.elected.IsSilent() || time.Since(g.heard) > timeouts.Election:
		g.heard = time.Now()
		g.term++
		g.elected = running[int(g.term)%len(running)]
	}

	g.replicate(running)
}

// transferLeadership starts a new term, in which c is the leader.
func (g *coordinators) transferLeadership(c *coordinator) {
	g.mu.Lock()
	defer g.mu.Unlock()

	g.heard = time.Now()
	g.term++
	g.elected = c
	g.replicate(g.running())
}

// isMajority reports whether the running coordinators are more than half of all. g.mu is held.
func (g *coordinators) isMajority(running []*coordinator) bool {
	return 2*len(running) > len(g.all)
}

// running returns the coordinators that are neither dead nor paused. g.mu is held.
func (g *coordinators) running() []*coordinator {
	return slices.DeleteFunc(slices.Clone(g.all), func(c *coordinator) bool { return !c.IsRunning() })
}

// replicate copies the ledger to the given coordinators. All but the leader get term 0. g.mu is held.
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

// apply applies an entry that c has proposed. It fails unless c is the leader and a majority is running.
func (g *coordinators) apply(c *coordinator, e ledger.Entry) error {
	g.mu.Lock()
	defer g.mu.Unlock()

	running := g.running()
	if c != g.elected || !g.isMajority(running) {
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

// ledger returns the authoritative state.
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

// ask sends a user's request to the leader, and retries until a leader has answered.
func (g *coordinators) ask(request func(*leader.Leader) error) error {
	for {
		if c := g.leading(); c != nil {
			err := request(c.Leader)

			retry := errors.Is(err, wire.ErrNotLeader) || errors.Is(err, context.DeadlineExceeded)
			if !retry {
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
	cluster *coordinators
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

// replica implements leader.Ledger and leader.Hub for a coordinator.
type replica struct{ *coordinator }

func (r replica) State() ledger.State       { return *r.state.Load() }
func (r replica) Term() uint64              { return r.term.Load() }
func (r replica) Addr() string              { return string(r.ID) }
func (r replica) Refuse(string, job.NodeID) {}

// Changes blocks while the coordinator is paused. The leader's loop calls it in every iteration.
func (r replica) Changes() <-chan struct{} {
	// Run fails only if the process has ended, and then the loop's context has ended too.
	_ = r.Process.Run(context.Background())
	return r.changed
}

// Propose takes a round trip. The entry may be applied although its proposer dies before the answer.
func (r replica) Propose(ctx context.Context, e ledger.Entry) error {
	data, err := e.Encode()
	if err != nil {
		return err
	}
	e, err = ledger.Decode(data)
	if err != nil {
		return err
	}

	delay := time.Millisecond + r.cluster.w.latency
	if !sleep(ctx, delay) || r.Process.Run(ctx) != nil {
		return ledger.ErrNotLeader
	}

	err = r.cluster.apply(r.coordinator, e)
	if !sleep(ctx, delay) || r.Process.Run(ctx) != nil {
		return ledger.ErrNotLeader
	}
	return err
}

// PublishRoster sends a roster to the nodes that the coordinator reaches now.
func (r replica) PublishRoster(id job.ID, next roster.Roster) error {
	r.cluster.mu.Lock()
	controls := slices.Clone(r.cluster.controls)
	r.cluster.mu.Unlock()

	for _, c := range controls {
		if c.job == id && !r.cluster.w.lossy && r.cluster.w.net.Reach(r.Process, c.from) {
			c.receiveRoster(next)
		}
	}
	return nil
}
