package leader

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/internal/timeouts"
	"carillon/job"
	"carillon/objstore"
	"carillon/train/roster"
)

// Ledger is this coordinator's copy of the replicated state. *ledger.Ledger documents the methods.
type Ledger interface {
	State() ledger.State
	Term() uint64
	Propose(context.Context, ledger.Entry) error
	Changes() <-chan struct{}
}

// Hub is the server to which nodes connect. *wire.Hub documents the methods.
type Hub interface {
	Addr() string
	PublishRoster(job.ID, roster.Roster) error
	Refuse(what string, from job.NodeID)
}

// Config is what a Leader needs. All fields are required unless they say otherwise.
type Config struct {
	ID     string // the coordinator's name
	Ledger Ledger
	Hub    Hub
	Store  objstore.Store

	// Permanent says that machines are added and repaired over time, and that the users are not trusted. Jobs then
	// wait out every fault of a machine or the store.
	Permanent bool

	// MaxWait is set in a temporary cluster, which runs one job on machines that may be replaced. The job fails once it has
	// run no step for so long, or could not save for so long. With neither Permanent nor MaxWait, there are no machines, and a
	// job fails as soon as its nodes cannot continue.
	MaxWait time.Duration

	// LedgerID is the ID that a new ledger gets (see checkpoint.LedgerID); "": a random one.
	LedgerID string

	StoreAddr   string // the store's address for the nodes; "": the address that each job was submitted with
	OutputDir   string // directory of the jobs' metrics files
	MetricsFile string // the name of the metrics file, if there is only one job; "": each job has its own

	Kill     func()        // how a drill kills this coordinator
	Patience time.Duration // how long the ledger and the disk may take to answer
	Log      *slog.Logger
}

const (
	// joinWait is how long a roster with fewer nodes than requested is delayed, in case more become ready.
	joinWait = 10 * time.Second
	// tickInterval is how often the leader decides when nothing happens.
	tickInterval = 50 * time.Millisecond
	// idleInterval replaces tickInterval on a coordinator that has nothing to decide.
	idleInterval = 250 * time.Millisecond
	// deposeTime is how long a leader that was replaced may still believe that it leads: raft's lease.
	deposeTime = timeouts.Election
)

// Leader is the part of a coordinator that runs jobs. Call Run once. The other methods are safe for
// concurrent use.
type Leader struct {
	cfg       Config
	log       *slog.Logger
	wakeCh    chan struct{}
	published map[string]job.RosterNumber // the last published roster of each submission; used only by Run
	specs     specCache
	health    atomic.Pointer[Health]
	clockBase atomic.Pointer[clockBase] // nil before the first term
	workers   sync.WaitGroup

	mu         sync.Mutex // guards the fields below, and all that they point to
	nodes      nodeTable
	machines   machineTable
	term       *term                    // nil: this coordinator is not elected
	storeTurns map[job.ID]chan struct{} // closed when the job's newest storeWorker has ended
	interval   time.Duration            // the time between two heartbeats that suits the size of the cluster
	lostLogs   []api.LostLog
	wokeAt     time.Time // when the loop last resumed after a stall
}

// term is the leader's state for one raft term in which this coordinator is elected.
type term struct {
	number    uint64
	since     time.Time
	notedAt   time.Time            // when this leader last wrote the time to the ledger
	jobs      map[job.ID]*jobState // the state of each job's current submission
	scheduler scheduler
	log       *slog.Logger
}

func newTerm(number uint64, log *slog.Logger) *term {
	t := &term{number: number, since: time.Now(), notedAt: time.Now(), jobs: map[job.ID]*jobState{}, log: log}
	t.scheduler.history = map[job.NodeID][]api.Assignment{}
	return t
}

// New returns a Leader that knows no node yet.
func New(cfg Config) *Leader {
	l := &Leader{
		cfg:        cfg,
		log:        cfg.Log,
		wakeCh:     make(chan struct{}, 1),
		storeTurns: map[job.ID]chan struct{}{},
		nodes:      newNodeTable(),
	}
	l.health.Store(&Health{At: time.Now()})
	return l
}

// Run makes decisions until ctx ends. It does not wait for the workers, which may hang: see Wait.
func (l *Leader) Run(ctx context.Context) {
	defer l.stepDown()
	tick := time.NewTicker(tickInterval)
	defer tick.Stop()

	for ctx.Err() == nil {
		l.housekeep(time.Now())
		l.publish()

		tick.Reset(idleInterval)
		isBusy := l.lead(ctx)
		if isBusy {
			tick.Reset(tickInterval)
		}

		select {
		case <-ctx.Done():
		case <-tick.C:
		case <-l.wakeCh:
		case <-l.cfg.Ledger.Changes():
		}
	}
}

// Wait waits for the workers that write to the store and the disk. Call it after Run has returned.
func (l *Leader) Wait() { l.workers.Wait() }

// wake makes Run decide at once.
func (l *Leader) wake() { wake(l.wakeCh) }

// wakeFor makes Run decide on a job at once, even if the ledger has not changed.
func (l *Leader) wakeFor(s *jobState) {
	s.hasNews.Store(true)
	l.wake()
}

// wake signals the loop that reads ch, without blocking. ch must have room for one value.
func wake(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default: // A signal is already pending.
	}
}

// locked calls change with l.mu held.
func (l *Leader) locked(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
}

// housekeep records that the loop is running, and forgets old nodes.
func (l *Leader) housekeep(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()

	state := l.cfg.Ledger.State()

	// If this process was paused, for example on a suspended host, it has missed heartbeats. Give the nodes and
	// machines time to report again, instead of declaring them all lost.
	if now.Sub(l.Health().At) > timeouts.Suspect {
		for _, j := range state.OpenJobs() {
			l.nodes.expectMembers(now, j)
		}
	}
	if now.Sub(l.Health().At) > returnTimeout {
		l.machines.expect(now, state.Machines)
	}

	if l.hasStalled(now) {
		l.wokeAt = now
	}
	fault := l.checkHealth(now)
	l.health.Store(&Health{At: now, Fault: fault, Heard: l.heardMachines(now)})

	l.interval = timeouts.HeartbeatInterval(l.nodes.countAlive(now) + len(l.liveMachines(now)))
	l.keepLostLogs(now, &state)
	l.nodes.removeStale(now, state.Jobs)
	l.machines = l.machines.where(func(m *machineState) bool { return now.Sub(m.lastSeen) <= staleNodeTimeout })
}

// hasStalled reports whether the loop has stood still for so long that the followers may have begun an election.
func (l *Leader) hasStalled(now time.Time) bool { return now.Sub(l.Health().At) > timeouts.Election/2 }

// publish sends each new roster to the nodes that are connected here, after raft has
// applied it (cluster/PROTOCOL.md#v4-publish-only-applied-rosters).
func (l *Leader) publish() {
	state := l.cfg.Ledger.State()
	published := map[string]job.RosterNumber{}
	for _, j := range state.OpenJobs() {
		published[j.Submission] = j.Roster.Number
		if len(j.Roster.Members) == 0 || !l.published[j.Submission].Less(j.Roster.Number) {
			continue
		}

		if err := l.cfg.Hub.PublishRoster(j.ID, j.Roster); err != nil {
			l.log.Warn("publish", "error", err) // The nodes also get the roster in the reply to their next heartbeat.
		}
	}
	l.published = published
}

// lead makes the next decision for each active job, and proposes them to the ledger. It reports whether this
// coordinator is elected and has an active job. It reads l.term without the lock, because only its own goroutine
// (Run's) writes that field.
func (l *Leader) lead(ctx context.Context) (busy bool) {
	number := l.cfg.Ledger.Term()
	if l.term != nil && l.term.number != number {
		l.stepDown()
	}

	if number == 0 {
		return false
	}
	if l.term == nil {
		l.beginTerm(number)
	}

	var proposals sync.WaitGroup
	defer proposals.Wait()
	if e := l.upkeep(); e != nil {
		proposals.Go(func() { _ = l.commit(ctx, *e) }) // After an error, the next iteration tries again.
	}

	active := l.updateJobs(ctx)
	for s, j := range active {
		hasNews := s.hasNews.Swap(false)
		isUnchanged := !hasNews && s.decidedOn == j
		if isUnchanged && time.Now().Before(s.nextTick) {
			continue
		}

		d := l.decideNext(s, j)
		if d.entry == nil {
			continue
		}
		d.entry.Generation = j.Generation
		proposals.Go(func() { l.carryOut(ctx, s, d) })
	}
	return len(active) > 0
}

func (l *Leader) beginTerm(number uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()

	now := time.Now()
	state := l.cfg.Ledger.State()

	l.term = newTerm(number, l.log)
	l.clockBase.Store(&clockBase{began: now, clock: cmp.Or(state.Clock, now.UTC())})
	l.machines.expect(now, state.Machines)
	l.log.Info("this coordinator is the leader", "term", number)
}

// clockBase holds the readings of two clocks at the start of a term: began is this process's time, and clock is the
// ledger's.
type clockBase struct{ began, clock time.Time }

// clock converts a local time to the ledger's clock, on which the jobs' run times are measured. Each leader continues
// that clock from the ledger's last entry, so differences between the coordinators' wall clocks do not matter.
func (l *Leader) clock(now time.Time) time.Time {
	base := l.clockBase.Load()
	if base == nil {
		return time.Time{}
	}
	return base.clock.Add(now.Sub(base.began))
}

// clockInterval is how often the leader writes the time to the ledger. The next leader continues the clock from there,
// so at most this much of a job's run time before an election goes uncounted.
const clockInterval = 30 * time.Second

// upkeep returns the next entry that advances the ledger's clock or updates its list of machines, or nil.
func (l *Leader) upkeep() *ledger.Entry {
	l.mu.Lock()
	defer l.mu.Unlock()

	now := time.Now()
	state := l.cfg.Ledger.State()

	if now.Sub(l.term.notedAt) >= clockInterval {
		l.term.notedAt = now
		return &ledger.Entry{Note: &struct{}{}}
	}
	if change := l.machines.changesTo(now, state.Machines); change != nil {
		return &ledger.Entry{Inventory: change}
	}
	return nil
}

// stepDown ends the leader's work, if this coordinator was elected.
func (l *Leader) stepDown() {
	t := l.term
	if t == nil {
		return
	}

	l.locked(func() { l.term = nil })
	for _, s := range t.jobs {
		s.end()
		s.cancel()
	}
	l.log.Info("this coordinator is no longer the leader", "term", t.number)
}

// oldestJob returns the oldest job that has not ended. If all jobs have ended, it returns the last one. If there are
// no jobs, it returns nil.
func (l *Leader) oldestJob() *ledger.Job {
	s := l.cfg.Ledger.State()
	return s.Oldest()
}

// jobByID returns a job of the ledger, or nil.
func (l *Leader) jobByID(id job.ID) *ledger.Job { return l.cfg.Ledger.State().Jobs[id] }

// view returns a snapshot of a job for decide. l.mu is held.
func (l *Leader) view(now time.Time, s *jobState, j *ledger.Job) *view {
	spec, specErr := l.specs.get(j)

	v := &view{
		now:         now,
		clock:       l.clock(now),
		job:         j,
		spec:        spec,
		specErr:     specErr,
		memory:      s.memory,
		nodes:       l.nodes.forJob(j),
		machines:    l.machines,
		strikes:     l.cfg.Ledger.State().Strikes,
		recorded:    l.cfg.Ledger.State().RecordedStrikes,
		permanent:   l.cfg.Permanent,
		maxWait:     l.cfg.MaxWait,
		canGetNodes: l.canGetNodes(),
	}

	if l.term != nil {
		v.assigned = l.term.scheduler.assigned
	}
	return v
}

// canGetNodes reports whether a machine's agent could start new nodes, now or later. That is false for a local run:
// `carillon train` starts its nodes itself, without agents.
func (l *Leader) canGetNodes() bool { return l.cfg.Permanent || l.cfg.MaxWait > 0 }

// decideNext calls decide, and updates the leader's memory of the job.
func (l *Leader) decideNext(s *jobState, j *ledger.Job) decision {
	var v *view
	l.locked(func() {
		v = l.view(time.Now(), s, j)
		s.memory.unwritten.update(v.now, s.records.isBehind(v))
		s.memory.rollback.update(v.now, v.corruptingNode() != nil)
		s.memory.stopping.update(v.now, j.Stop != nil)
		s.memory.crashing.update(v.now, v.keepsCrashing())
		s.memory.waits.update(v.now, v.step(), s.saveError(v))
		v.memory = s.memory
	})

	s.decidedOn = j
	s.nextTick = v.now.Add(tickInterval)
	if !slices.ContainsFunc(v.nodes, v.alive) {
		s.nextTick = v.now.Add(idleInterval)
	}

	d := decide(v)
	followers := v.followers()

	l.locked(func() {
		s.memory.followers = followers
		s.waiting = ""
		if d.entry == nil {
			s.waiting = d.reason
		}
	})
	return d
}

// carryOut proposes the entry of a decision.
func (l *Leader) carryOut(ctx context.Context, s *jobState, d decision) {
	if !l.propose(ctx, s, *d.entry) {
		return
	}

	log := s.log
	if r := d.entry.Roster; r != nil {
		log = log.With(job.LogRoster, r.Number.String(), "kind", r.Kind)
	}
	log.Info("decision", "reason", d.reason)
	l.followUp(s, d.entry)
}

// followUp carries out the side effects that an entry has on this leader, once Raft has applied it.
func (l *Leader) followUp(s *jobState, e *ledger.Entry) {
	switch {
	case e.Strike != nil:
		l.wakeFor(s)
	case e.Drill != nil:
		l.cfg.Kill()
	}
}

// propose adds an entry about a job to the ledger, and reports whether it was applied. The ledger rejects an entry
// that was decided on an outdated state (ledger.ErrVoid), or by a deposed leader. That is not recorded as an error,
// because the current leader simply decides again.
func (l *Leader) propose(ctx context.Context, s *jobState, e ledger.Entry) bool {
	e.Job = s.id
	e.Submission = s.submission

	err := l.commit(ctx, e)
	isTooLate := errors.Is(err, ledger.ErrVoid) || errors.Is(err, ledger.ErrNotLeader) || ctx.Err() != nil
	if err != nil && isTooLate {
		l.log.Debug("proposal", "error", err)
		return false
	}

	l.locked(func() { s.setError(topicLedger, err) })
	l.wake()
	return err == nil
}

// commit adds one of the leader's own entries to the ledger.
func (l *Leader) commit(ctx context.Context, e ledger.Entry) error {
	ctx, cancel := context.WithTimeout(ctx, l.cfg.Patience)
	defer cancel()
	return l.cfg.Ledger.Propose(ctx, l.stamped(e))
}

// stamped returns an entry with the present time.
func (l *Leader) stamped(e ledger.Entry) ledger.Entry {
	now := time.Now()
	e.Time = now.UTC()
	e.Clock = l.clock(now)
	return e
}

// specCache keeps the jobs' decoded specs.
type specCache struct {
	mu    sync.Mutex           // guards specs
	specs map[string]*job.Spec // keyed by the spec's JSON
}

// get returns a job's spec, or the zero Spec if it has none yet. Submit has checked the spec, so an error
// means that another version of Carillon wrote the ledger.
func (s *specCache) get(j *ledger.Job) (job.Spec, error) {
	if len(j.Info.Spec) == 0 {
		return job.Spec{}, nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if spec := s.specs[string(j.Info.Spec)]; spec != nil {
		return *spec, nil
	}

	spec, err := wire.JobInfo{Spec: j.Info.Spec}.DecodeSpec()
	if err != nil {
		return job.Spec{}, err
	}

	if s.specs == nil || len(s.specs) > ledger.MaxOpenJobs+ledger.MaxEndedJobs {
		s.specs = map[string]*job.Spec{}
	}
	s.specs[string(j.Info.Spec)] = &spec
	return spec, nil
}
