// Package node is the process of one node. It connects package train with the outside:
// other nodes, coordinators, compute backend and store. The leader decides what
// the node does, except that the node ends itself if it cannot reach the others.
//
// A node is started with the addresses of the coordinators and the job's id. It sends
// heartbeats from the start, and the replies describe the job. While the coordinators still
// prepare the data, the node loads the base model and compiles. Then it fetches the data
// from the store and, unless others train already, the newest checkpoint. It reports that it
// is ready, and trains on the rosters that the replies bring.
//
// If a new roster can fix a failure, package train waits for one. Any other error is reported in the last
// heartbeats, and Serve returns it. The coordinators then continue without this node, or end the job if the
// others fail, too. After a device fault, the node stays until the leader has its state. A node that is killed
// sends nothing, and the others detect its absence.
package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"

	"carillon/backend"
	"carillon/checkpoint"
	"carillon/checkpoint/shards"
	"carillon/cluster/pki"
	"carillon/cluster/wire"
	"carillon/internal/diskcache"
	"carillon/internal/watchdog"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/objectives/grader"
	"carillon/objstore"
	"carillon/shard"
	"carillon/train"
	"carillon/train/roster"
)

// Config has the settings of a node.
type Config struct {
	Job           job.ID
	Name          string        // display name, unique in the job
	Coordinators  []string      // NATS addresses of all coordinators
	Listen        string        // host:port of the node's own server; "" means any free port of 127.0.0.1
	Advertise     string        // HOST or HOST:PORT at which other nodes reach this one; "" means the host of Listen
	ViaHub        bool          // accept no connections, and let other nodes connect through a coordinator
	Identity      *pki.Identity // nil disables encryption, which is only for 127.0.0.1
	Leave         <-chan string // receives the reason once, if the node should leave; may be nil
	Backend       backend.Options
	Cache         string // directory for data and models from the store
	LocalNodes    int    // the number of nodes that share this machine's memory; 0 means 1
	Weights       string // directory for base weights that this machine's nodes share; "" disables sharing
	AllowPrograms bool   // whether a job may run its own scripts as graders
	Drills        []job.Drill
	Log           *slog.Logger
}

// Env connects a node with everything outside its process. Run uses real connections, and the simulation
// in-memory ones.
type Env struct {
	ID        job.NodeID
	Links     Links
	Control   Control
	OpenStore func(ctx context.Context, address string) (objstore.Store, error)
	// Compile loads the job's model and compiles its programs. It tells setState what it is doing.
	Compile func(ctx context.Context, spec job.Spec, info wire.JobInfo, setState func(string)) (*Model, error)
	Kill    func() // ends this node abruptly, when a drill simulates a crash

	Limits    train.Limits
	MaxCopied int64 // size in bytes of the largest state that is copied for checkpoints; 0 means checkpoint.LargeState
}

// Links connects this node with other nodes. *wire.Links documents the methods.
type Links interface {
	train.Links
	Addr() string
	Expect(roster.Roster)
	Refused() uint64
	CloseRevoked()
}

// Control connects this node with the coordinators. *wire.Control documents the methods.
type Control interface {
	SendHeartbeat(context.Context, wire.NodeHeartbeat) (wire.NodeReply, error)
	Rosters() <-chan roster.Roster
	CloseRevoked(revoked func(pki.Name) bool)
}

// Serve trains until the job has ended, the node has left, or ctx ends. It takes its connections and its model
// from env, and so ignores fields of cfg such as Listen and Backend.
func Serve(ctx context.Context, cfg Config, env Env) error {
	n := &node{
		cfg:           cfg,
		Env:           env,
		log:           cfg.Log.With(job.LogNode, env.ID),
		wake:          make(chan struct{}, 1),
		jobChanged:    make(chan struct{}, 1),
		exitRequested: make(chan struct{}, 1),
	}
	ctx, n.cancelWork = context.WithCancelCause(ctx)
	defer n.cancelWork(nil)

	var loop sync.WaitGroup
	loopCtx, stopLoop := context.WithCancel(context.WithoutCancel(ctx))
	loop.Go(func() { n.heartbeatLoop(loopCtx) })
	loop.Go(func() { n.rosterLoop(loopCtx) })

	err := n.workOrLeave(ctx)
	wasCanceled := errors.Is(err, context.Canceled) && ctx.Err() != nil
	if wasCanceled && !errors.Is(err, ErrLeft) {
		err = context.Cause(ctx) // The cause may be, for example, that the leader has refused this node.
	}

	n.sendLastHeartbeat(ctx, err)
	stopLoop()
	loop.Wait()

	n.report.mu.Lock()
	defer n.report.mu.Unlock()

	if isDeviceFault(n.report.failure) {
		err = n.report.failure // The fault is the real reason why the node has left.
	}
	if err != nil && n.report.restart {
		return fmt.Errorf("%w: %w", ErrRestart, err)
	}
	return withErrorCode(err)
}

// node is a running node.
type node struct {
	Env
	cfg           Config
	log           *slog.Logger
	wake          chan struct{}           // triggers a heartbeat
	jobChanged    chan struct{}           // signals that report.jobInfo has changed
	exitRequested chan struct{}           // signals that exitNow was called
	cancelWork    context.CancelCauseFunc // cancels the context of the work method

	report report // content of the next heartbeat
}

// work prepares the job and trains.
func (n *node) work(ctx context.Context) (err error) {
	release, err := diskcache.Cache{Dir: n.cfg.Cache}.Use(ctx)
	if err != nil {
		return err
	}
	defer release()

	info, err := n.awaitJobInfo(ctx, func(j wire.JobInfo) bool { return len(j.Spec) > 0 })
	if err != nil {
		return err
	}

	spec, err := info.DecodeSpec()
	if err != nil {
		return err
	}
	if spec.RunsPrograms() && !n.cfg.AllowPrograms {
		return grader.ErrNotAllowed
	}

	m, err := n.Compile(ctx, spec, info, n.setState)
	if err != nil {
		return err
	}
	defer func() {
		n.writeTrace(m.Timeline)
		if !errors.Is(err, watchdog.ErrHung) { // Closing would free the model while a hung device call still uses it.
			m.Close()
		}
	}()

	// setCompiled reports the fingerprint to the leader. If the job runs grader scripts, the fingerprint must also
	// cover their scores on some training examples, so setCompiled has to wait until the data is fetched.
	if !spec.RunsPrograms() {
		n.setCompiled(m)
	}

	info, err = n.awaitJobInfo(ctx, func(j wire.JobInfo) bool { return j.DataHash != "" })
	if err != nil {
		return err
	}

	store, err := n.OpenStore(ctx, info.Store)
	if err != nil {
		return err
	}

	data, err := n.fetchShard(ctx, store, info.DataHash)
	if err != nil {
		return err
	}
	defer data.Close()

	if spec.RunsPrograms() {
		graders := grader.Set{Graders: spec.Graders, AllowPrograms: n.cfg.AllowPrograms}
		if m.Fingerprint, err = fingerprintWithGraders(m.Fingerprint, graders, data); err != nil {
			return err
		}
		n.setCompiled(m)
	}

	if m.KeepReference != nil {
		if err := m.KeepReference(ctx, store); err != nil {
			return err
		}
	}

	return n.train(ctx, spec, info, m, store, data)
}

// train loads the initial state and runs the trainer. The heartbeat loop passes the leader's rosters and
// instructions to the trainer.
func (n *node) train(ctx context.Context, spec job.Spec, info wire.JobInfo, m *Model, store objstore.Store, data *shard.Set) error {
	identity := recipe.Identity(spec, m.BaseHash, data.Hash())
	if err := checkIdentity(info, spec, identity); err != nil {
		return err
	}

	states := stateLoader{
		node:     n,
		store:    store,
		info:     info,
		model:    m,
		identity: identity,
		data:     data.Hash(),
		forkStep: spec.Fork.Step,
	}
	start, err := states.first(ctx)
	if err != nil {
		return err
	}

	size := len(start.W)
	copies := copiesOf(spec.SaveSteps, spec.MaxSteps, size, cmp.Or(n.MaxCopied, checkpoint.LargeState))
	saver := newSaver(n.cfg.Job, store, info.Generation, size, copies, n.log, n.Changed)
	defer saver.wait()

	kill := drillOf(n.cfg.Drills, job.DrillKill, n.cfg.Name)
	t, err := train.New(train.Config{
		Job:        n.cfg.Job,
		Self:       n.ID,
		Spec:       spec,
		Steps:      info.Steps,
		Identity:   info.Identity,
		Params:     m.Params,
		Start:      start,
		Limits:     n.Limits,
		Model:      m.Model,
		Sharding:   m.Sharding,
		Timeline:   m.Timeline,
		Data:       data,
		Sampler:    shard.Sampler(spec.SamplerConfig()),
		Links:      n.Links,
		Reporter:   n,
		Saver:      saver,
		Restore:    states.restore,
		KillAt:     kill.Step,
		KillDuring: kill.During,
		Kill:       n.Kill,
		HoldAfter:  holdAfter(n.cfg.Drills),
		Log:        n.log,
	})
	if err != nil {
		return err
	}

	n.setReady(t, saver, info.Generation)
	err = t.Run(ctx)

	switch {
	case isDeviceFault(err):
		n.reportFault(ctx, err, m.Pool.Faulty())
	case err != nil && ctx.Err() == nil:
		n.fail(err) // Report the error now, because the deferred wait for checkpoint uploads may take long.
	}
	return err
}

// noteDamage tells the leader if err says that the newest checkpoint is damaged, and returns err. This node then
// gets the state from the other nodes. If they do not have it, the leader goes back to an older checkpoint, and
// this node restarts.
func (n *node) noteDamage(ctx context.Context, store objstore.Store, err error) error {
	damagedStep := uint64(0) // Any other result withdraws an earlier report.
	if errors.Is(err, checkpoint.ErrDamaged) {
		n.log.Error("cannot read the newest checkpoint", "error", err)
		head, _, headErr := checkpoint.ReadHead(ctx, store, n.cfg.Job)
		if headErr != nil {
			return errors.Join(err, headErr)
		}
		damagedStep = head.Step
	}

	n.report.mu.Lock()
	n.report.damagedStep = damagedStep
	n.report.mu.Unlock()
	return err
}

// awaitJobInfo waits until the job info that the coordinators have sent satisfies isSufficient.
func (n *node) awaitJobInfo(ctx context.Context, isSufficient func(wire.JobInfo) bool) (wire.JobInfo, error) {
	for {
		n.report.mu.Lock()
		info := n.report.jobInfo
		n.report.mu.Unlock()

		if isSufficient(info) {
			return info, nil
		}

		select {
		case <-n.jobChanged:
		case <-ctx.Done():
			return wire.JobInfo{}, context.Cause(ctx)
		}
	}
}

// ShardPath returns where a node with this cache directory keeps the tokenized dataset with a hash in hex.
func ShardPath(cache, hash string) string { return filepath.Join(cache, hash+".shard") }

// fetchShard opens the tokenized data in the cache. If it is missing or damaged there, it
// is fetched from the store, and verified before it is kept.
func (n *node) fetchShard(ctx context.Context, store objstore.Store, hash string) (*shard.Set, error) {
	if err := os.MkdirAll(n.cfg.Cache, 0o755); err != nil {
		return nil, err
	}

	path := ShardPath(n.cfg.Cache, hash)
	diskcache.Touch(path)

	// A shard that is in the cache has no progress.
	endActivity := func() {}
	defer func() { endActivity() }()

	_, statErr := os.Stat(path)
	wasCached := statErr == nil

	reported := int64(0)
	return shards.Fetch(ctx, store, hash, path, func(done, total int64) {
		if done == 0 && wasCached {
			n.log.Warn("the shard in the cache is damaged; fetching it again", "path", path)
		}
		if done == 0 {
			endActivity = n.report.activity.Begin("fetching the data", 0, total)
		}
		n.report.activity.Add(done - reported)
		reported = done
	})
}
