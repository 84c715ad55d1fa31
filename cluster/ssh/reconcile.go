package ssh

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/wire"
	"carillon/internal/timeouts"
	"carillon/job"
)

// loop keeps the cluster running. Only its own goroutine uses it, apart from what visits read.
type loop struct {
	cfg      Config
	programs programs
	progress *copyProgress
	shared   *shared
	state    *state

	onConnected, onSubmitted func()

	hostFile    string // "" if the hosts do not change
	lastReading string // what it had when it was last read
	listed      []Host // the hosts that the user wants

	visits   chan *visit // the visits that have ended
	visiting sync.WaitGroup

	hasConnected   bool      // whether a leader has ever answered this process
	bootstrappedAt time.Time // when this process started the current coordinators; zero if it did not
	connectedAt    time.Time // when they first answered; zero until then
	answeredAt     time.Time // when they last answered, or were started; zero if neither
	askedAt        time.Time // since when this process has been asking them without an answer; zero if they answer
	lostAt         time.Time // since when the job has lacked coordinators; zero while they answer
	lastNote       string
}

const (
	// roundInterval is the time between two rounds.
	roundInterval = time.Second
	// joinTimeout is how long the job waits for hosts to join before it is submitted anyway.
	joinTimeout = 30 * time.Second
	// giveUpTimeout is how long this machine may get no answer from running coordinators, at the start or when the job is stopped.
	giveUpTimeout = time.Minute
	// minBootstrapInterval keeps coordinators that fail at once from being replaced in a tight loop.
	minBootstrapInterval = 10 * time.Second
)

// run runs rounds until ctx ends, or the cluster cannot be kept running.
func (l *loop) run(ctx context.Context) error {
	for {
		err := l.reconcile(ctx)
		if ctx.Err() != nil {
			return nil //nolint:nilerr // The end of ctx is no failure.
		}
		if err != nil {
			return err
		}

		select {
		case v := <-l.visits:
			l.endVisit(v)
		case <-time.After(roundInterval):
		case <-ctx.Done():
		}
	}
}

// reconcile runs one round: it compares the wanted hosts with the running ones, and starts what the difference needs.
func (l *loop) reconcile(ctx context.Context) error {
	l.collectVisits()
	l.rereadHosts()

	l.shared.mu.Lock()
	isStopping := l.shared.isStopping
	isSubmitted := l.shared.isSubmitted
	l.shared.mu.Unlock()
	if isStopping && !isSubmitted {
		return ErrStoppedEarly
	}

	// Coordinators that have stopped answering must not hold up each round for long.
	timeout := timeouts.Suspect
	if !l.askedAt.IsZero() {
		timeout = timeouts.Keepalive
	}

	leader := l.askLeader(ctx, timeout)
	if leader == nil {
		if err := l.checkOwner(ctx); err != nil {
			return err
		}
		if err := l.lookForLeader(ctx, isSubmitted, isStopping); err != nil {
			return err
		}
	}
	if isStopping {
		return nil
	}

	if leader != nil {
		if err := l.submit(ctx, leader); err != nil {
			return err
		}
		l.handOver(ctx, leader)
	}

	l.shared.locked(func() { l.shared.isMoving = l.state.IsObsolete || (leader != nil && leader.isStoppingJob()) })

	if err := l.checkMaxWait(); err != nil {
		return err
	}
	if l.state.IsObsolete || len(l.state.Coordinators) == 0 {
		isNew, err := l.bootstrap()
		if err != nil {
			return err
		}
		if isNew {
			leader = nil
		}
	}

	if err := l.checkAnyHost(); err != nil {
		return err
	}
	return l.startVisits(ctx, leader)
}

// checkOwner returns an error if another launch has taken the job. A leader notices that by itself.
func (l *loop) checkOwner(ctx context.Context) error {
	var hasJob bool
	l.shared.locked(func() { hasJob = l.shared.info != nil })
	if !hasJob {
		return nil
	}

	asking, cancel := context.WithTimeout(ctx, timeouts.Keepalive)
	defer cancel()
	return l.cfg.CheckOwner(asking, l.state.Instance.Series)
}

// checkAnyHost returns an error if neither a leader nor any host has answered this process. Later, the loop waits for hosts.
func (l *loop) checkAnyHost() error {
	mayWork := func(m *hostState) bool { return m.isWanted() && (m.err == nil || m.visitedAt.IsZero()) }
	if l.hasConnected || slices.ContainsFunc(l.state.Hosts, mayWork) {
		return nil
	}
	return l.hostErrors((*hostState).isWanted)
}

// submit submits the job if the leader lacks it. A job that an earlier process has left is submitted too. That changes nothing
// if it runs, resumes it if it has ended, and is refused if it is another job.
func (l *loop) submit(ctx context.Context, leader *leaderView) error {
	var info *wire.JobInfo
	var isSubmitted bool
	l.shared.locked(func() {
		l.shared.isSubmitted = l.shared.isSubmitted && leader.job != nil
		info = l.shared.info
		isSubmitted = l.shared.isSubmitted
	})

	// The first host to connect must not decide which kind of device the job runs on.
	isJoining := func(m *hostState) bool {
		machine := leader.machine(m)
		hasOpened := !m.trains() || machine.Kind != "" || machine.Error != ""
		isExpected := m.err == nil && m.failure == "" && !m.isDeparting() && !l.state.isStandby(m)
		return isExpected && (!hasOpened || !m.isCurrent)
	}
	awaitsHosts := slices.ContainsFunc(l.state.Hosts, isJoining) && time.Since(l.connectedAt) < joinTimeout

	switch {
	case info == nil || isSubmitted:
		return nil
	case awaitsHosts:
		if time.Since(l.connectedAt) > timeouts.Suspect {
			l.note("waiting for the hosts to open their devices; the first time, they download XLA")
		}
		return nil
	case leader.isStoppingJob():
		l.note(strings.Join(append([]string{"the job was told to stop, and continues once it has saved"}, leader.job.Errors...), "; "))
		return nil
	}

	// The job may be accepted even if the reply is lost.
	l.state.MayHaveJob = true
	if err := l.state.save(); err != nil {
		return err
	}

	sending, cancel := context.WithTimeout(ctx, timeouts.Network)
	defer cancel()
	err := leader.client.Submit(sending, *info)
	if wire.IsRemote(err) {
		return fmt.Errorf("submit the job: %w", err)
	}
	if err != nil {
		return nil //nolint:nilerr // The next round tries again.
	}

	leader.job = &api.Status{State: job.Waiting}
	l.shared.locked(func() { l.shared.isSubmitted = true })
	l.onSubmitted()
	return nil
}

// note tells the user about the cluster, unless that repeats the last message.
func (l *loop) note(text string) {
	if text != l.lastNote {
		l.lastNote = text
		l.cfg.Note(text)
	}
}

// noteHost tells the user about a host, unless that repeats the last message about it.
func (l *loop) noteHost(m *hostState, text string) {
	if text != m.lastNote {
		m.lastNote = text
		l.cfg.Note(text)
	}
}
