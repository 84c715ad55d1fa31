package leader

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"carillon/checkpoint"
	"carillon/cluster/ledger"
	"carillon/job"
	"carillon/objstore"
)

// jobState is what a leader remembers of a job. It is shared with the job's two worker goroutines: the storeWorker
// commits checkpoints, and the metricsWorker writes metrics.jsonl. Each submission and each Raft term gets a new
// jobState, so a worker that finishes late modifies only a state that is no longer used.
type jobState struct {
	id         job.ID
	submission string
	term       uint64
	log        *slog.Logger
	done       chan struct{}      // closed when end() is called
	end        func()             // lets the workers finish their current work, and then return
	cancel     context.CancelFunc // ends the workers at once
	storeCh    chan struct{}      // wakes the storeWorker
	metricsCh  chan struct{}      // wakes the metricsWorker
	hasNews    atomic.Bool        // whether something has happened that the main loop must look at immediately

	// Only the main loop, Leader.Run, uses these fields.
	decidedOn *ledger.Job // the ledger's version of the job when the decision rules last ran
	nextTick  time.Time   // when the rules run again, even if nothing has changed

	// Leader.mu guards the fields below.
	isActive    bool    // whether the job's workers were started
	noStore     lasting // how long the leader has been waiting for its first read of HEAD
	memory      leaderMemory
	checkpoints pendingCheckpoints
	chunkEpoch  uint64 // sent to the nodes, which report all their uploaded chunks again when it changes
	records     records
	limits      reportLimits
	errors      map[string]currentError // by topic
	waiting     string                  // what the job waits for, for display
}

// stateOf returns the state of the job's present submission, and creates it if needed. Leader.mu is held.
func (t *term) stateOf(j *ledger.Job) *jobState {
	old := t.jobs[j.ID]
	if old != nil && old.isOf(j) {
		return old
	}
	if old != nil {
		old.end()
	}

	s := &jobState{
		id:         j.ID,
		submission: j.Submission,
		term:       t.number,
		log:        t.log.With("job", j.ID),
		done:       make(chan struct{}),
		cancel:     func() {},
		storeCh:    make(chan struct{}, 1),
		metricsCh:  make(chan struct{}, 1),
		records:    newRecords(),
		errors:     map[string]currentError{},
	}
	s.end = sync.OnceFunc(func() { close(s.done) })
	s.forgetChunks()

	t.jobs[j.ID] = s
	return s
}

// updateJobs ends the workers of jobs that have ended, assigns the machines, and starts the workers of jobs that need
// them. It returns the active jobs, which are those whose workers run.
//
// Workers poll the store, which would be costly for a long queue. So a new job becomes active only when it gets a
// machine, is the oldest unfinished job, or is being stopped.
func (l *Leader) updateJobs(ctx context.Context) map[*jobState]*ledger.Job {
	l.mu.Lock()
	defer l.mu.Unlock()

	t := l.term
	state := l.cfg.Ledger.State()
	for id, s := range t.jobs {
		if j := state.Jobs[id]; j == nil || j.End != nil {
			s.end()
			s.waiting = ""
		}
	}
	maps.DeleteFunc(t.jobs, func(id job.ID, _ *jobState) bool { return state.Jobs[id] == nil })

	l.assignMachines(time.Now(), &state)

	active := map[*jobState]*ledger.Job{}
	for i, j := range state.OpenJobs() {
		s := t.stateOf(j)
		isOldest := i == 0
		needsWorkers := isOldest || j.Incarnation > 0 || j.Stop != nil
		if !s.isActive && (needsWorkers || t.scheduler.hasMachines(j.ID)) {
			l.activate(ctx, s, j)
		}
		if s.isActive {
			active[s] = j
		}
	}
	return active
}

// activate starts the workers of a job. l.mu is held.
func (l *Leader) activate(ctx context.Context, s *jobState, j *ledger.Job) {
	now := time.Now()
	s.isActive = true
	s.memory.jobSince = now
	s.memory.lastSave = now
	s.memory.needsUpgrade = isOfOtherVersion(j)
	l.nodes.expectMembers(now, j)

	ctx, s.cancel = context.WithCancel(ctx)
	path := l.metricsPath(j)
	l.workers.Go(func() {
		l.removeOldMetrics()
		metricsWorker{l: l, jobState: s}.run(path)
	})

	previous := l.storeTurns[j.ID]
	ended := make(chan struct{})
	l.storeTurns[j.ID] = ended
	l.workers.Go(func() {
		defer close(ended)
		defer s.cancel()

		// Wait for the storeWorker of an earlier submission or term.
		if previous != nil {
			<-previous
		}
		storeWorker{l: l, jobState: s}.run(ctx)
		l.locked(func() {
			maps.DeleteFunc(l.storeTurns, func(_ job.ID, turn chan struct{}) bool { return turn == ended })
		})
	})
}

// forgetChunks drops all pending checkpoints, and changes chunkEpoch so that the nodes report their uploaded chunks
// again. Leader.mu is held.
func (s *jobState) forgetChunks() {
	s.checkpoints = pendingCheckpoints{}
	s.chunkEpoch = max(s.chunkEpoch+1, uint64(time.Now().UnixNano()))
}

// isOf reports whether s belongs to j's current submission. A resubmitted job gets a new state, without the old faults.
func (s *jobState) isOf(j *ledger.Job) bool {
	return s.id == j.ID && s.submission == j.Submission
}

// awaitWork waits for a signal on ch, or for the next tick. It returns false if s has ended.
func (s *jobState) awaitWork(ch <-chan struct{}, tick <-chan time.Time) bool {
	select {
	case <-s.done:
	case <-ch:
	case <-tick:
	}

	select {
	case <-s.done:
		return false
	default:
		return true
	}
}

// currentError is an error of work that the leader keeps retrying.
type currentError struct {
	text     string
	since    time.Time
	isOutage bool // whether the store is down or full for all jobs
	isDamage bool // whether the store works, but an object in it is damaged
}

// The topics of a leader's errors.
const (
	topicLedger  = "ledger"
	topicMetrics = "metrics"
	topicStore   = "store"
)

// setError stores the current error of a topic; nil clears it. The caller keeps
// retrying, so an error is logged only the first time. Leader.mu is held.
func (s *jobState) setError(topic string, err error) {
	if err == nil {
		delete(s.errors, topic)
		return
	}

	isDamage := errors.Is(err, checkpoint.ErrDamaged)
	if old, known := s.errors[topic]; known && old.isDamage == isDamage {
		return // Even a different text is ignored: each retry may name a different temporary file.
	}

	s.log.Error(topic, "error", err)
	s.errors[topic] = currentError{
		text:     fmt.Sprintf("%s: %v", topic, err),
		since:    time.Now(),
		isDamage: isDamage,
		isOutage: errors.Is(err, objstore.ErrTemporary) || errors.Is(err, objstore.ErrFull),
	}
}

// whyUnclaimed returns the error that keeps the ledger from claiming a job's HEAD, or "". An outage of the whole
// store does not count. Leader.mu is held.
func (s *jobState) whyUnclaimed(j *ledger.Job) string {
	if e := s.errors[topicStore]; j.Incarnation == 0 && !e.isOutage {
		return e.text
	}
	return ""
}

// setFault makes the leader fail the job with the given error. Only the first error is kept. Leader.mu is held.
func (s *jobState) setFault(why error) {
	if s.memory.fault == nil {
		s.memory.fault = why
	}
}
