package leader

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"carillon/cluster/ledger"
	"carillon/job"
)

// jobState is what a leader remembers of its current job. Another job, or another term, has a new
// one, so work that ends late changes nothing that still counts.
type jobState struct {
	id         job.ID // "": there is no job
	submission string
	term       uint64
	log        *slog.Logger
	done       chan struct{}      // closed when it is no longer the current one: the workers finish, and end
	cancel     context.CancelFunc // ends the workers at once
	storeCh    chan struct{}      // wakes the storeWorker
	metricsCh  chan struct{}      // wakes the metricsWorker

	// Leader.mu guards the fields below.
	memory      leaderMemory
	checkpoints pendingCheckpoints
	chunkEpoch  uint64 // when checkpoints was made; see wire.HeartbeatReply
	records     records
	limits      reportLimits
	errors      map[string]currentError // by topic
	waiting     string                  // what the leader waits for, from decide
}

// beginJob returns the state of a job that has become the current one, and starts its workers.
// j may be nil. l.mu is held.
func (l *Leader) beginJob(ctx context.Context, term uint64, j *ledger.Job) *jobState {
	now := time.Now()
	s := &jobState{
		term:      term,
		log:       l.log,
		done:      make(chan struct{}),
		cancel:    func() {},
		storeCh:   make(chan struct{}, 1),
		metricsCh: make(chan struct{}, 1),
		memory:    leaderMemory{jobSince: now, lastSave: now},
		records:   newRecords(),
		errors:    map[string]currentError{},
	}
	s.forgetChunks()
	if j == nil {
		return s
	}
	s.id, s.submission = j.ID, j.Submission
	if j.End != nil {
		return s
	}
	l.nodes.expectMembers(now, j)
	ctx, s.cancel = context.WithCancel(ctx)
	path := l.metricsPath(j)
	l.workers.Go(func() {
		l.removeOldMetrics()
		metricsWorker{l, s}.run(path)
	})
	l.workers.Go(func() {
		defer s.cancel()
		storeWorker{l, s}.run(ctx)
	})
	return s
}

// forgetChunks begins a new list of stored chunks, so that the nodes report theirs again. Leader.mu is held.
func (s *jobState) forgetChunks() {
	s.checkpoints = pendingCheckpoints{}
	s.chunkEpoch = max(s.chunkEpoch+1, uint64(time.Now().UnixNano()))
}

// isOf reports whether s is the state of j, which may be nil. A job that was reopened is a new one: its old faults
// do not count.
func (s *jobState) isOf(j *ledger.Job) bool {
	if j == nil {
		return s.id == ""
	}
	return s.id == j.ID && s.submission == j.Submission
}

// end lets the workers finish what they are doing, and end.
func (s *jobState) end() { close(s.done) }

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
	text  string
	since time.Time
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
	if _, known := s.errors[topic]; known {
		return // messages are not compared: they may name temporary files
	}
	s.log.Error(topic, "error", err)
	s.errors[topic] = currentError{fmt.Sprintf("%s: %v", topic, err), time.Now()}
}

// setFault makes the leader end the job, unless it has another reason already. Leader.mu is held.
func (s *jobState) setFault(why error) {
	if s.memory.fault == nil {
		s.memory.fault = why
	}
}
