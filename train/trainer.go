// Package train trains a job on one node, together with the other nodes of its roster. Read
// step.go first: it shows one training step in order.
//
// # How
//
// A Trainer holds the state: the trainable parameters, AdamW's moments, the step and the
// digest. It works on one roster after another. On each, the members first exchange hellos,
// and those that are behind catch up. When all have the same step and digest, they train,
// until the job ends or another roster follows.
//
// A computer runs batches on the devices, and an updater applies sums to a state.
// A stateServer gives sums and slices of the state to other nodes, and a fetcher gets them from
// there. None of the four knows the Trainer.
//
// # Failure
//
// A failed sum leaves the state unchanged. The node reports the failure, and which members
// it suspects, and waits for the next roster. If the sum succeeded on some of the members,
// these are one step ahead. The next hellos show that, and the others fetch the sum that
// they missed, or the full state. If it succeeded on none, the next roster repeats the
// step. Its result does not depend on which nodes compute it.
//
// A device that fails, hangs (package watchdog) or computes wrongly (selftest.go) ends Run.
//
// # Who decides
//
// The coordinators' leader decides who is in a roster (package roster), and Offer passes
// rosters to the Trainer. Rank 0 decides after which step a planned roster starts. It
// announces that with the step (directive.go), so all members switch at the same time. From
// the hellos each node decides by itself whether to train, to catch up or to wait
// (nextSyncAction, a pure function).
package train

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"carillon/allreduce"
	"carillon/checkpoint"
	"carillon/job"
	"carillon/shard"
	"carillon/train/roster"
)

// Mesh connects this node with the other members of one roster.
type Mesh interface {
	allreduce.Mesh
	// Begin starts a round of a step: the gatherRound, one for each part of the gradient, and then the
	// evaluationRound. Messages of earlier rounds are dropped.
	Begin(step uint64, round uint32)
	// BytesSent returns how many bytes this mesh has sent so far.
	BytesSent() uint64
	// Close ends running exchanges with an error and frees the connections.
	Close()
}

// gatherRound is the first round of a step, for Mesh.Begin. Only a loss that compares all lanes has it.
const gatherRound = 0

// evaluationRound is the last round of a step, for Mesh.Begin. It adds up the validation losses after
// the step, if an evaluation is due.
const evaluationRound = math.MaxUint32

// Links connects this node with others. Implementations are safe for concurrent use. A slow
// or dead peer never blocks a call for longer than its ctx.
type Links interface {
	// Form connects this node with all members of r. It calls broken when the connection to
	// one of them breaks.
	Form(ctx context.Context, r roster.Roster, broken func(job.NodeID, error)) (Mesh, error)
	// Request sends a request (at most a few hundred bytes) to the handler that a member
	// has for verb, and returns the answer (at most 1 MiB).
	Request(ctx context.Context, to roster.Member, verb string, payload []byte) ([]byte, error)
	// Handle sets the handler for verb. It is called concurrently.
	Handle(verb string, fn func(from job.NodeID, payload []byte) ([]byte, error))
}

// Reporter receives a trainer's reports, in order. Its methods must not block.
type Reporter interface {
	// Stepped reports a finished step.
	Stepped(Record)
	// Changed says that Status has changed, and that the coordinators should know now.
	Changed()
}

// Saver stores checkpoints.
type Saver interface {
	// Save copies the state, and stores this node's share of it (number rank of size) in the
	// background; rank -1 has no share. Without memory for another copy, a needed checkpoint
	// replaces an older one, and any other is skipped. The same state may be saved again.
	Save(s *State, rank, size int, needed bool) error
	// Release returns when the state of the last Save may change: one that is too large for a copy
	// is stored in place. stored is called for each piece meanwhile. It abandons the
	// checkpoint if the store is down.
	Release(stored func())
}

// Param is a trainable tensor: elements [Offset, Offset+Size) of the flat vector.
type Param struct {
	Name         string
	Offset, Size int
	Decay        bool    // has weight decay
	Rate         float64 // learning rate multiplier; 0 means 1
}

// Config is everything that a Trainer needs. All fields are required unless they say
// otherwise.
type Config struct {
	Job      job.ID
	Self     job.NodeID
	Spec     job.Spec
	Steps    uint64 // optimizer updates of the whole job
	Identity string // the job's identity, in hex; sent in hellos
	Params   []Param
	Rounder  Rounder // the Model's device, if that rounds the lanes' gradients; nil: the host does
	// where the parts of the parameters begin whose gradients are computed and added up one after the other; nil: it is one part
	Parts  []int
	Limits Limits // optional
	Start  State  // initial, from a checkpoint, or Empty for a node that joins; the Trainer changes it in place

	Model     Model
	Objective Objective // nil unless the task has groups
	// Test runs a test batch on each device of the Model, whatever the parameters are. It returns ErrWrongResults if a
	// device's result has changed.
	Test      func() error
	Compiling func() bool // reports whether the Model compiles a program now; optional

	Data     *shard.Set
	Sampler  shard.Sampler
	Links    Links
	Reporter Reporter
	Saver    Saver

	// Restore loads the newest checkpoint into the memory of an empty state, or the initial state if nothing is saved. It is
	// called if no member has a later state. It calls received whenever more bytes have come.
	Restore func(ctx context.Context, into State, received func()) (State, error)
	// For drills. Step KillAt calls Kill in the phase KillDuring (see job.Drill); 0 means never. After each step
	// in HoldAfter, rank 0 waits for a new node.
	KillAt     uint64
	KillDuring string
	Kill       func()
	HoldAfter  []uint64

	Log *slog.Logger
}

// Limits let a small model be handled like a large one. Zero values follow from the model's size.
type Limits struct {
	SliceSize int // parameters in a slice of a fetched state
	KeptSums  int // finished sums that a node keeps for others
}

// Trainer trains a job on one node. Call Run once. The other methods are safe for
// concurrent use.
type Trainer struct {
	cfg       Config
	algorithm allreduce.Algorithm
	computer  *computer
	updater   *updater
	fetcher   *fetcher
	server    *stateServer
	stateLock chan struct{} // full while the state changes, or is given to the Saver
	onDevice  [32]byte      // digest of the state whose parameters the device has
	work      atomic.Uint64 // rises with each piece of data that comes, and each lane: the others wait as long as it does
	meter     paceMeter
	activity  Activity
	news      atomic.Uint64 // counts the progress of this node and of others

	mu        sync.Mutex           // guards the fields below
	mesh      Mesh                 // the current roster's mesh; nil before the first
	changed   chan struct{}        // closed and replaced by wake
	state     State                // its vectors change only while the server is paused
	stateHash [32]byte             // checkpoint.StateHash of state
	untested  uint64               // the first step that this node has computed for since its last test; 0: none
	pace      roster.Pace          // the last measurement
	hellos    map[job.NodeID]Hello // the last hello of each node
	rosters   rosterState
	orders    orderState
}

// New returns a Trainer that starts from cfg.Start.
func New(cfg Config) (*Trainer, error) {
	u, err := newUpdater(cfg)
	if err != nil {
		return nil, err
	}
	alg, err := allreduce.ParseAlgorithm(cfg.Spec.Algorithm)
	if err != nil {
		return nil, err
	}
	t := &Trainer{
		cfg:       cfg,
		algorithm: alg,
		updater:   u,
		stateLock: make(chan struct{}, 1),
		changed:   make(chan struct{}),
		hellos:    map[job.NodeID]Hello{},
	}
	t.computer = newComputer(cfg, u, &t.work, &t.activity)
	t.fetcher = &fetcher{
		links: cfg.Links, updater: u, work: &t.work, activity: &t.activity, sliceSize: cmp.Or(cfg.Limits.SliceSize, maxSlice),
	}
	t.server = &stateServer{isMember: t.isMember, keep: cmp.Or(cfg.Limits.KeptSums, keptSums(u.size()))}
	t.orders.final = cfg.Spec.LastStep(cfg.Steps)
	var hash [32]byte
	if s := cfg.Start; !s.isEmpty() {
		hash = checkpoint.StateHash(s.W, s.M, s.V)
	}
	t.useState(cfg.Start, hash)
	cfg.Links.Handle(verbHello, t.answerHello)
	cfg.Links.Handle(verbSum, t.server.answerSum)
	cfg.Links.Handle(verbState, t.server.answerState)
	cfg.Links.Handle(verbPing, t.answerPing)
	return t, nil
}

// Run trains on one roster after another. It returns nil when the job's last step is saved, or
// when this node has left and was released. After an order to stop it saves, tests its devices, and stays for the
// leader's requests until ctx ends. It returns an error when ctx ends, or after an error that a
// new roster cannot fix.
func (t *Trainer) Run(ctx context.Context) error {
	work, drop := context.WithCancelCause(ctx)
	var stopper errgroup.Group
	stopper.Go(func() error { return t.stopOnOrder(work, drop) })
	err := t.afterFailure(t.runRosters(work))
	if !errors.Is(err, errStopped) {
		drop(errDone)
	}
	if failed := stopper.Wait(); failed != nil || !errors.Is(err, errStopped) {
		return cmp.Or(failed, err)
	}
	if err := t.testAfterStop(); err != nil {
		return err
	}
	return t.await(ctx, func() bool { return t.orders.released })
}

// runRosters trains on one roster after another.
func (t *Trainer) runRosters(ctx context.Context) error {
	if err := t.upload(); err != nil {
		return err
	}
	for {
		r, err := t.nextRoster(ctx)
		if err != nil || r.Number.IsZero() {
			return err
		}
		if err := t.runRoster(ctx, r); err != nil {
			return t.at(r).Wrap("train", err)
		}
	}
}

// at returns the place that logs and errors name.
func (t *Trainer) at(r roster.Roster) job.Location {
	t.mu.Lock()
	defer t.mu.Unlock()
	return job.Location{Job: t.cfg.Job, Roster: r.Number, Step: t.state.Step, Node: t.cfg.Self}
}

// runRoster works on roster r until it ends for this node: it says hello, catches up, and
// trains. It returns an error only if the same would happen on any roster.
func (t *Trainer) runRoster(ctx context.Context, r roster.Roster) error {
	if !r.Has(t.cfg.Self) {
		t.standBy(r)
		return nil
	}
	ctx, stop := t.enterRoster(ctx, r)
	defer stop()
	mesh, err := t.cfg.Links.Form(ctx, r, t.memberLost)
	if err != nil {
		return t.reportFailure(ctx, fmt.Errorf("link with roster %v: %w", r.Number, err))
	}
	defer mesh.Close()
	t.locked(func() { t.mesh = mesh })
	defer t.watchMembers(ctx, r)()
	if err := t.synchronize(ctx, r); err != nil {
		return t.reportFailure(ctx, err)
	}
	return t.runSteps(ctx, mesh, r)
}

// runSteps trains until the job or roster r ends. All members start from the same state.
func (t *Trainer) runSteps(ctx context.Context, mesh Mesh, r roster.Roster) error {
	if err := t.upload(); err != nil { // the state may have changed since the last step of this node
		return err
	}
	if r.Saves {
		if err := t.saveFirst(ctx, mesh, r); err != nil {
			return t.reportFailure(ctx, err)
		}
	}
	var directive Directive // the last step's directive
	for {
		if err := t.betweenSteps(ctx, mesh, r); err != nil {
			return t.reportFailure(ctx, err)
		}
		if t.finished() || !directive.Switch.IsZero() {
			t.setPendingSwitch(directive.Switch)
			return nil
		}
		if r.Waits {
			return nil
		}
		if err := t.awaitSaved(ctx); err != nil {
			return t.reportFailure(ctx, err)
		}
		if t.finished() { // early stopping has made this step the last one
			return nil
		}
		if err := t.waitForDrillJoiner(ctx, mesh.Rank()); err != nil {
			return t.reportFailure(ctx, err)
		}
		var err error
		if directive, err = t.step(ctx, mesh, r); err != nil {
			return t.reportFailure(ctx, err)
		}
	}
}
