package train

import (
	"encoding/hex"
	"sync"

	"carillon/allreduce"
	"carillon/checkpoint"
	"carillon/engine"
	"carillon/job"
	"carillon/shard"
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
	batchSize int // examples in a step
	data      *shard.Set

	onDevice [32]byte // digest of the state whose weights were last uploaded to the devices

	mu sync.Mutex // guards the fields below; it is never held during an update
	snapshot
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
		batchSize: cfg.Spec.Lanes * cfg.Spec.MicroBatchSize,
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

	r.server.publish(s, checksums, nil)
	r.changes.wake()
}

// uploaded records that the devices have the current weights. w holds the same values as the state's weight vector,
// and replaces it, because the upload may have moved the weights to other memory.
func (r *replica) uploaded(w []float32) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.state.W = w
	r.onDevice = r.state.Digest
	r.server.publish(r.state, r.checksums, nil)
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

// optimizerStep applies a step's gradient sum to the state: it takes the mean, clips it and runs AdamW. The sum
// comes from an all-reduce or from another node. If devices is not nil, it receives the new weights as they are
// computed. optimizerStep must be called inside saving.changeState.
func (r *replica) optimizerStep(g *gradientSum, devices *engine.Update) (Record, error) {
	defer r.server.pause()()

	s := &r.state
	rec := Record{
		Counters: g.counters,
		Norm:     g.norm(),
		StepInfo: StepInfo{
			Step:         s.Step + 1,
			Epoch:        r.epoch(s.Step + 1),
			LearningRate: r.updater.schedule.At(s.Step, r.updater.steps),
			Objective:    objectiveMetrics(r.objective, g.counters),
		},
	}

	checksums, err := r.updater.updateState(s, r.checksums, g, devices)
	if err != nil {
		return Record{}, err
	}
	digest := checkpoint.NextDigest(s.Digest, checksums)
	rec.Digest = hex.EncodeToString(digest[:])

	// Take the lock only now. The update above takes seconds for a large model, and holding r.mu for that long
	// would block the heartbeats, which read the step and the digest.
	r.mu.Lock()
	defer r.mu.Unlock()

	if g.counters[allreduce.Tokens] > 0 {
		s.Updates++
	}
	s.Step = rec.Step
	s.Digest = digest
	r.checksums = checksums

	r.server.publish(*s, checksums, g.canonical)
	r.changes.wake()
	return rec, nil
}

// epoch is the number of passes over the data after a number of steps.
func (r *replica) epoch(steps uint64) float64 {
	return float64(steps) * float64(r.batchSize) / float64(max(1, r.data.EpochLen()))
}
