package train

import (
	"sync"

	"carillon/allreduce"
	"carillon/checkpoint"
	"carillon/engine"
	"carillon/job"
	"carillon/shard"
	"carillon/train/optim"
)

// replica is this node's copy of the training state, with the results of its latest step.
//
// Only the trainer's goroutine changes it, inside saving.changeState, and only that goroutine may read the fields of the
// snapshot directly. Other goroutines call current.
type replica struct {
	updater   *updater
	server    *stateServer // serves the replica's state to other nodes
	reporter  Reporter
	changes   *signal
	objective job.Objective
	batching  job.Batching
	data      *shard.Set

	onDevice [32]byte // digest of the state whose weights were last uploaded to the devices

	// sharded is the state on the devices, or nil. It changes under saving's lock of the state.
	sharded DeviceState

	mu sync.Mutex // guards the fields below; it is never held during an update
	snapshot
	behind      *snapshot        // what the host's vectors hold, if the devices have updated the state since; otherwise nil
	tentative   bool             // whether the steps since then may still be given up, and are hidden from others
	unreported  *Record          // the latest step's metrics, until they are sent to the Reporter
	initialEval *checkpoint.Eval // the evaluation of step 0, if this node took part in it
}

// snapshot is a copy of a replica's fields at one moment. The weights and moments are shared, not copied. They
// change only while the stateServer is paused.
type snapshot struct {
	state     State
	checksums checkpoint.Checksums // those of state
	evaluated uint64               // last step whose evaluation is done, and need not be repeated for any member
	lastEval  checkpoint.Eval      // the last evaluation that this node knows
}

// newReplica returns a replica that holds cfg.Start.
func newReplica(cfg Config, u *updater, server *stateServer, changes *signal) *replica {
	r := &replica{
		updater:   u,
		server:    server,
		reporter:  cfg.Reporter,
		changes:   changes,
		objective: cfg.Spec.Objective,
		batching:  cfg.Spec.Batching,
		data:      cfg.Data,
	}

	var checksums checkpoint.Checksums
	if s := cfg.Start; !s.isEmpty() {
		checksums = s.checksums()
	}
	r.replace(cfg.Start, checksums)

	return r
}

func (r *replica) current() snapshot {
	r.mu.Lock()
	defer r.mu.Unlock()

	return r.snapshot
}

// confirmed returns the state that other nodes and the coordinators may know of: the current one, unless its latest steps are
// tentative.
func (r *replica) confirmed() snapshot {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.tentative {
		return *r.behind
	}
	return r.snapshot
}

func (r *replica) confirmedStep() uint64 { return r.confirmed().state.Step }

// step returns the number of steps that are done.
func (r *replica) step() uint64 { return r.current().state.Step }

// replace makes s the state.
func (r *replica) replace(s State, checksums checkpoint.Checksums) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.state = s
	r.checksums = checksums
	r.onDevice = [32]byte{}

	r.evaluated = s.Step
	if s.EvalDue {
		r.evaluated = 0
	}
	if s.Eval != nil {
		r.lastEval = *s.Eval
	}

	r.server.publish(s, checksums)
	r.changes.wake()
}

// uploaded records that the devices have the current weights. w holds the same values as the state's weight vector,
// and replaces it, because the upload may have moved the weights to other memory.
func (r *replica) uploaded(w []float32) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.state.W = w
	r.onDevice = r.state.Digest
	r.server.publish(r.state, r.checksums)
}

// setEvaluation records the evaluation of the state.
func (r *replica) setEvaluation(eval checkpoint.Eval) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.evaluated = r.state.Step
	r.lastEval = eval
	r.changes.wake()
}

// setInitialEvaluation keeps the evaluation of step 0 until step 1 is reported.
func (r *replica) setInitialEvaluation(eval checkpoint.Eval) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.initialEval = &eval
}

// repeatEvaluationAfter is called with the last step that another member has evaluated. If this node has evaluated a
// later step, it marks that evaluation as not done. The other member needs everyone to take part in repeating it.
func (r *replica) repeatEvaluationAfter(step uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.evaluated = min(r.evaluated, step)
}

// setRecord keeps a step's record until report is called. Passing nil discards the pending record.
func (r *replica) setRecord(rec *Record) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.unreported = rec
}

// setSeconds corrects the duration of the latest step, unless it has been reported.
func (r *replica) setSeconds(seconds float64) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.unreported != nil {
		r.unreported.Seconds = seconds
	}
}

// report passes the latest step's record and evaluation to the reporter, at most once.
func (r *replica) report() {
	r.mu.Lock()
	rec := r.unreported
	eval := r.lastEval
	initial := r.initialEval
	r.unreported = nil
	r.mu.Unlock()

	if rec == nil {
		return
	}
	if eval.Step == rec.Step {
		rec.Eval = &eval
	}
	if rec.Step == 1 {
		rec.InitialEval = initial
	}
	r.reporter.Stepped(*rec)
}

// stepOnHost applies a step's gradient sum to the state: it takes the mean, clips it and runs AdamW. The sum
// comes from an all-reduce or from another node. If devices is not nil, it receives the new weights as they are
// computed. stepOnHost must be called inside saving.changeState.
func (r *replica) stepOnHost(g *gradientSum, devices *engine.Update) (Record, error) {
	defer r.server.pause()()

	checksums, err := r.updater.updateState(&r.state, r.checksums, g, devices)
	if err != nil {
		return Record{}, err
	}

	rec := r.advance(g, checksums)
	r.server.publish(r.state, checksums)
	return rec, nil
}

// stepOnDevices is stepOnHost for a state on the devices, which update changes. It must be called inside saving.changeOnDevices.
func (r *replica) stepOnDevices(g *gradientSum, update func(optim.Step) error) (Record, error) {
	if step := r.updater.stepOf(&r.state, g); step.Tokens > 0 {
		if err := update(step); err != nil {
			return Record{}, err
		}
	}

	rec := r.advance(g, r.sharded.Checksums())
	r.onDevice = r.state.Digest
	return rec, nil
}

// advance counts a step whose update has produced vectors with the given checksums, and returns its record.
//
// Only this part of an update holds r.mu. The rest takes seconds for a large model, and would block the heartbeats, which read the
// step and the digest.
func (r *replica) advance(g *gradientSum, checksums checkpoint.Checksums) Record {
	r.mu.Lock()
	defer r.mu.Unlock()

	s := &r.state
	learningRate := r.updater.stepOf(s, g).LearningRate
	if g.counters[allreduce.Tokens] > 0 {
		s.Updates++
	}
	s.Step++
	s.Digest = checkpoint.NextDigest(s.Digest, checksums)
	r.checksums = checksums

	r.server.keepSum(proof{step: s.Step, digest: s.Digest, checksums: checksums}, g.canonical)
	r.changes.wake()

	return Record{
		Counters: g.counters,
		Norm:     g.norm(),
		StepInfo: StepInfo{
			Step:         s.Step,
			Epoch:        r.epoch(s.Step),
			LearningRate: learningRate,
			Skipped:      r.batching.Skips(s.Step),
			Digest:       s.hexDigest(),
			Objective:    objectiveMetrics(r.objective, g.counters),
		},
	}
}

// keepHostState remembers what the host's vectors hold, before the devices update the state. If tentative is set, and the host is
// up to date, the coming steps are hidden until confirm is called.
func (r *replica) keepHostState(tentative bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.behind == nil {
		r.behind = new(r.snapshot)
		r.setTentative(tentative)
	}
}

// confirm ends the tentative steps if the checkpoint that they have followed is committed. saved is the newest that is.
func (r *replica) confirm(saved uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.tentative && saved >= r.behind.state.Step {
		r.setTentative(false)
		r.changes.wake()
	}
}

// hideDeviceSteps makes the steps since the last write-back tentative again, because they can no longer be saved.
func (r *replica) hideDeviceSteps() {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.setTentative(r.behind != nil)
}

// setTentative says whether the steps since the last write-back are hidden. r.mu is held.
func (r *replica) setTentative(tentative bool) {
	r.tentative = tentative
	r.server.setTentative(tentative)
}

// isConfirmed reports whether no step is tentative.
func (r *replica) isConfirmed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	return !r.tentative
}

// needsWriteBack reports whether the host's vectors lack confirmed steps.
func (r *replica) needsWriteBack() bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	return r.behind != nil && !r.tentative
}

// download brings the host's vectors up to date. If that fails, they hold no state any more. The caller holds the state's lock.
func (r *replica) download() error {
	defer r.server.pause()()

	s := r.current().state
	err := r.sharded.Download(s.W, s.M, s.V)

	r.mu.Lock()
	defer r.mu.Unlock()

	if err != nil {
		r.behind = &snapshot{state: s.emptied(), lastEval: r.lastEval}
		r.server.publish(r.behind.state, checkpoint.Checksums{})
		return engineError(err)
	}

	r.behind = nil
	r.server.publish(r.state, r.checksums)
	return nil
}

// leaveDevices makes the host's vectors the state, even if they are behind. The caller holds the state's lock.
func (r *replica) leaveDevices() {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.behind != nil {
		r.snapshot = *r.behind
		r.unreported = nil
	}

	r.sharded = nil
	r.behind = nil
	r.setTentative(false)
	r.onDevice = [32]byte{}

	r.server.publish(r.state, r.checksums)
	r.changes.wake()
}

// epoch is the number of passes over the data after a number of steps.
func (r *replica) epoch(steps uint64) float64 {
	examples := max(1, r.data.EpochLen())
	return float64(r.batching.PositionAfter(steps, examples)) / float64(examples)
}
