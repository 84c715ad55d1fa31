package ssh

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dustin/go-humanize/english"

	"carillon/cluster/api"
	"carillon/cluster/client"
	"carillon/cluster/daemon"
	"carillon/cluster/ledger"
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

// awaitVisits waits for the visits that are under way, after run has returned and its context has ended.
func (l *loop) awaitVisits() {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		l.visiting.Wait()
	}()

	for {
		select {
		case v := <-l.visits:
			v.hostState.foreground = v.foreground
		case <-ended:
			return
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

// rereadHosts applies a change of the host file, once two readings agree. A script may be in the middle of writing the file.
func (l *loop) rereadHosts() {
	if l.hostFile != "" {
		hosts, err := readHostFile(l.hostFile)
		reading := fmt.Sprint(hosts, err)

		switch {
		case reading != l.lastReading:
			l.lastReading = reading
		case err != nil:
			l.note("the hosts stay as they are: " + err.Error())
		default:
			l.listed = hosts
		}
	}

	staying := l.lastWorkingHosts(l.listed)
	if len(staying) > 0 && slices.ContainsFunc(l.state.Hosts, func(m *hostState) bool { return m.isWanted() && m.err != nil }) {
		l.note("the hosts that were removed stay until a listed one works")
	}
	l.state.Hosts = withHosts(l.state.Hosts, slices.Concat(l.listed, staying), time.Now())
}

// lastWorkingHosts returns the hosts that must stay although they are not listed, because no listed host works yet. A script that has
// failed may have written an error message into the host file.
func (l *loop) lastWorkingHosts(listed []Host) (hosts []Host) {
	for _, m := range l.state.Hosts {
		isListed := slices.ContainsFunc(listed, func(h Host) bool { return h.Name == m.Host.Name })

		switch {
		case isListed && m.isReachable() && m.isInstalled:
			return nil
		case !isListed && m.line != nil && m.err == nil && m.Started > 0:
			hosts = append(hosts, *m.line)
		}
	}
	return hosts
}

// leaderView is what the leader knows.
type leaderView struct {
	client   *client.Client
	job      *api.Status // nil if it has none
	machines []api.Machine
	cluster  api.ClusterStatus
}

// askLeader returns nil if no leader answers within the timeout.
func (l *loop) askLeader(ctx context.Context, timeout time.Duration) *leaderView {
	v := &leaderView{}
	l.shared.locked(func() { v.client = l.shared.client })
	if v.client == nil {
		return nil
	}

	began := time.Now()
	if err := v.ask(ctx, l.cfg.Job, timeout); err != nil {
		if l.askedAt.IsZero() {
			l.askedAt = began
		}
		return nil
	}

	l.answeredAt = time.Now()
	l.askedAt = time.Time{}
	l.lostAt = time.Time{}
	if l.connectedAt.IsZero() {
		l.connectedAt = l.answeredAt
	}
	if strings.HasPrefix(l.lastNote, ErrUnreachable.Error()) {
		l.note("the coordinators answer again")
	}

	l.hasConnected = true
	l.onConnected()
	return v
}

func (v *leaderView) ask(ctx context.Context, id job.ID, timeout time.Duration) (err error) {
	// Once a leader has answered, a slow link gets more time for the larger replies.
	soon, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if v.cluster, err = v.client.Cluster(soon); err != nil {
		return err
	}
	if v.machines, err = v.client.Machines(ctx); err != nil {
		return err
	}

	s, err := v.client.Status(ctx, id)
	if errors.Is(err, api.ErrNoJob) {
		return nil
	}
	v.job = &s
	return err
}

func (v *leaderView) isStoppingJob() bool { return v.job != nil && v.job.State == job.Stopping }

// machine returns a host's machine, or the zero value.
func (v *leaderView) machine(m *hostState) api.Machine {
	for _, machine := range v.machines {
		if machine.Name == m.Machine {
			return machine
		}
	}
	return api.Machine{}
}

// isLeaving reports whether a host's coordinator says that the host is about to shut down.
func (v *leaderView) isLeaving(m *hostState) bool {
	return slices.ContainsFunc(v.cluster.Coordinators, func(p ledger.Peer) bool {
		return job.NodeID(p.ID).Name() == m.Machine && !slices.Contains(v.cluster.Silent, p) && v.cluster.Details[p.ID].Leaving
	})
}

// hearsCoordinator reports whether the leader hears from a host's coordinator.
func (v *leaderView) hearsCoordinator(m *hostState) bool {
	return slices.ContainsFunc(v.cluster.Coordinators, func(p ledger.Peer) bool {
		return job.NodeID(p.ID).Name() == m.Machine && !slices.Contains(v.cluster.Silent, p)
	})
}

// hasJoined reports whether a host takes part in the cluster, and is not leaving it.
func (v *leaderView) hasJoined(m *hostState) bool {
	if !m.trains() {
		return v.hearsCoordinator(m) && !v.isLeaving(m)
	}

	absent := []string{"", api.StateLost, api.StateLeft, api.StateLeaving, api.StateDraining}
	return !slices.Contains(absent, v.machine(m).State)
}

// lookForLeader asks the hosts whether they still hear a leader, when this machine has not for a while.
func (l *loop) lookForLeader(ctx context.Context, isSubmitted, isStopping bool) error {
	// The hosts' silence may be a second or two shorter than this machine's.
	isDue := time.Since(l.answeredAt) > leaderTimeout+timeouts.Keepalive
	if len(l.state.Coordinators) == 0 || !isDue || (l.state.IsObsolete && !isStopping) {
		return nil
	}

	if isSubmitted {
		asking, cancel := context.WithTimeout(ctx, timeouts.Suspect)
		defer cancel()
		if l.cfg.HasEnded(asking) {
			return ErrEnded
		}
	}

	visits := l.executeAll(ctx, daemon.Inspect)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	for _, v := range visits {
		l.record(v)
	}

	coordinators := strings.Join(l.state.addresses(), ", ")
	hostsHearLeader := anyHearsLeader(l.state.Hosts, l.state.Instance)
	isNew := !l.bootstrappedAt.IsZero() && l.connectedAt.IsZero()

	if !hasLostMajority(l.state) && !(isNew && failsToStart(l.state)) {
		isUserWaiting := isStopping || (!l.hasConnected && hostsHearLeader)
		if isUserWaiting && time.Since(l.askedAt) > giveUpTimeout {
			return fmt.Errorf("%w at %s", ErrUnreachable, coordinators)
		}
		if l.hasConnected && !isNew {
			l.note(fmt.Sprintf("%v at %s; it keeps trying, and the job does not depend on it", ErrUnreachable, coordinators))
		}
		return nil
	}

	// An election may have ended while the hosts were asked.
	if l.askLeader(ctx, timeouts.Suspect) != nil {
		return nil
	}

	switch {
	case isStopping:
		return ErrNoQuorum
	case isNew && !l.hasConnected:
		return l.startError(hostsHearLeader) // The cause is probably a mistake, which other coordinators would meet too.
	case isNew:
		l.note(l.startError(hostsHearLeader).Error())
		for _, m := range only(l.state.Hosts, l.state.isCoordinator) {
			m.hasFailedToCoordinate = m.isReachable()
		}
	case l.hasConnected:
		l.note("the coordinators at " + coordinators + " have lost their majority")
	}

	l.state.IsObsolete = true
	return nil
}

// startError returns why new coordinators have never answered.
func (l *loop) startError(hostsHearLeader bool) error {
	coordinators := strings.Join(l.state.addresses(), ", ")
	if hostsHearLeader {
		return fmt.Errorf("%w at %s", ErrUnreachable, coordinators)
	}
	if err := l.hostErrors(l.state.isCoordinator); err != nil {
		return fmt.Errorf("the coordinators cannot start: %w", err)
	}
	return fmt.Errorf("the coordinators run, but cannot reach each other at %s, or at Raft's port; open these ports", coordinators)
}

// hostErrors returns what is wrong with the selected hosts, or nil.
func (l *loop) hostErrors(isSelected func(*hostState) bool) error {
	var errs []error
	for _, m := range only(l.state.Hosts, isSelected) {
		if m.err != nil {
			errs = append(errs, m.err)
		} else if m.failure != "" {
			errs = append(errs, fmt.Errorf("host %s: %s", m.Host.Name, m.failure))
		}
	}
	return errors.Join(errs...)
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

// handoverReason is the reason with which a job is stopped, so that it loses no step when its coordinators go.
const handoverReason = "it moves to new coordinators"

func isHandedOver(s api.Status) bool { return s.End != nil && s.End.Stopped == handoverReason }

// handOver makes the job save and end if its coordinators are about to lose their majority, or better ones are ready. They are
// then obsolete.
func (l *loop) handOver(ctx context.Context, leader *leaderView) {
	var isSubmitted bool
	l.shared.locked(func() { isSubmitted = l.shared.isSubmitted })

	for _, m := range only(l.state.Hosts, leader.isLeaving) {
		m.status.Leaving = true // SSH may be blocked, or slow.
	}

	why := ""
	if willLoseMajority(l.state, leader.hearsCoordinator) {
		why = "the hosts of its coordinators are leaving"
	} else if hasBetterCoordinators(l.state) {
		why = "a host with the role coordinator is ready"
	}

	isEnding := why != ""
	isOpen := leader.job != nil && !leader.job.State.HasEnded()
	if isEnding && isOpen && !leader.isStoppingJob() {
		l.note("the job saves, and moves to new coordinators, because " + why)

		// If the request fails, the next round tries again.
		_ = leader.client.Stop(ctx, api.StopRequest{Job: l.cfg.Job, Reason: handoverReason})
		leader.job.State = job.Stopping
	}

	// A job that has really ended stays where it is, so that its status can be read.
	l.state.IsObsolete = (isSubmitted && isHandedOver(*leader.job)) || (!isSubmitted && !isOpen && isEnding)
}

// checkMaxWait returns an error if the job has had no coordinators for Config.MaxWait. Otherwise their leader watches that limit.
func (l *loop) checkMaxWait() error {
	if l.state.IsObsolete && l.lostAt.IsZero() {
		l.lostAt = time.Now()
	}
	if !l.lostAt.IsZero() && time.Since(l.lostAt) > l.cfg.MaxWait {
		return fmt.Errorf("the job has waited for %v: %w", l.cfg.MaxWait, ErrNoQuorum)
	}
	return nil
}

// bootstrap chooses new coordinators, if there are hosts for them. The visits then start them.
func (l *loop) bootstrap() (isNew bool, err error) {
	// At the start, wait for all hosts. Otherwise the one with the quickest copy would be the only coordinator.
	isUnknown := func(m *hostState) bool {
		return m.isWanted() && (m.visitedAt.IsZero() || (m.isBusy && m.err == nil && !m.isInstalled))
	}
	if !l.hasConnected && slices.ContainsFunc(l.state.Hosts, isUnknown) {
		return false, nil
	}
	if time.Since(l.bootstrappedAt) < minBootstrapInterval {
		return false, nil
	}

	chosen := chooseCoordinators(l.state.Hosts)
	if len(chosen) == 0 {
		if l.hasConnected {
			l.note("no host is left; the job continues from its newest checkpoint when one is added or comes back")
		}
		return false, nil
	}

	if err := l.state.nextInstance(l.cfg.Port, l.cfg.MaxWait, chosen); err != nil {
		return false, err
	}
	next, err := l.state.dial()
	if err != nil {
		return false, err
	}

	var previous *client.Client
	l.shared.locked(func() {
		previous = l.shared.client
		l.shared.client = next
		l.shared.isSubmitted = false
	})
	if previous != nil {
		previous.Close()
	}

	l.bootstrappedAt = time.Now()
	l.answeredAt = l.bootstrappedAt
	l.connectedAt = time.Time{}
	l.askedAt = time.Time{}
	for _, m := range l.state.Hosts {
		m.isCurrent = false
		m.visitSoon()
	}

	var names []string
	for _, m := range chosen {
		names = append(names, m.Host.Name)
	}
	what := english.PluralWord(len(names), "a coordinator", "coordinators")
	l.note(fmt.Sprintf("starting %s on %s", what, english.WordSeries(names, "and")))
	return true, nil
}

// startVisits begins a visit to each host that needs one. leader is nil if none answers.
func (l *loop) startVisits(ctx context.Context, leader *leaderView) error {
	now := time.Now()
	l.state.Hosts = slices.DeleteFunc(l.state.Hosts, func(m *hostState) bool {
		// After MaxWait, a daemon that cannot be reached has expired.
		mayRun := m.Started > 0 && now.Sub(m.removedAt) < l.cfg.MaxWait
		return m.line == nil && !m.isBusy && !mayRun
	})

	var visits []*visit
	for _, m := range l.state.Hosts {
		if m.line != nil && m.Started == 0 && !m.isBusy {
			m.Host = *m.line
		}

		if leader != nil && m.isWanted() && m.isCurrent && leader.hasJoined(m) {
			l.noteJoined(m)
			continue
		}
		if m.isBusy || now.Before(m.nextVisit) {
			continue
		}

		v, err := l.nextVisit(ctx, m, leader)
		if err != nil {
			m.err = err
			m.visitedAt = now
			m.backOff(now)
			l.noteHost(m, err.Error()+"; it is skipped")
			continue
		}
		visits = append(visits, v)
	}
	if len(visits) == 0 {
		return nil
	}

	// The state is saved first, so that a later process knows each host that may have a daemon.
	if err := l.state.save(); err != nil {
		return err
	}
	for _, v := range visits {
		v.hostState.isBusy = true
		l.visiting.Go(func() {
			l.execute(ctx, v)
			l.visits <- v
		})
	}
	return nil
}

// nextVisit returns the visit that a host needs now.
func (l *loop) nextVisit(ctx context.Context, m *hostState, leader *leaderView) (*visit, error) {
	instance := l.state.Instance.Number
	isCoordinator := l.state.isCoordinator(m) && m.Started == instance

	if !m.isWanted() {
		isNeeded := isCoordinator && !l.state.IsObsolete && (leader == nil || willLoseMajority(l.state, leader.hearsCoordinator))
		if isNeeded {
			return l.newVisit(m, daemon.Inspect), nil
		}

		// SSH may be blocked, while the host still trains.
		if m.err != nil && leader != nil && m.trains() && leader.hasJoined(m) {
			l.visiting.Go(func() { _ = leader.client.Drain(ctx, m.Machine) }) // The next visit tries again.
		}

		v := l.newVisit(m, daemon.Stop)
		if l.state.IsObsolete {
			v.request.Action = daemon.Discard
		}
		return v, nil
	}

	// A coordinator that is started again has an empty ledger, so it needs another one that admits it.
	canBeAdmitted := leader != nil && len(l.state.Coordinators) > 1
	isReady := len(l.state.Coordinators) > 0 && !l.state.IsObsolete && m.isInstalled && !m.status.Leaving
	if isReady && !l.state.isStandby(m) && (canBeAdmitted || !isCoordinator) {
		m.Started = instance
		return l.startVisit(m)
	}

	if isReady && l.state.isStandby(m) && m.Started > 0 {
		return l.newVisit(m, daemon.Stop), nil
	}

	v := l.newVisit(m, daemon.Inspect)
	v.installs = !m.isInstalled
	return v, nil
}

// collectVisits takes the outcomes of the visits that have ended.
func (l *loop) collectVisits() {
	for {
		select {
		case v := <-l.visits:
			l.endVisit(v)
		default:
			return
		}
	}
}

// endVisit takes the outcome of a visit that startVisits has begun.
func (l *loop) endVisit(v *visit) {
	m := v.hostState
	m.isBusy = false
	m.Program = v.program
	m.foreground = v.foreground
	m.backOff(time.Now())
	l.record(v)

	isForThisInstance := v.request.Instance == l.state.Instance
	switch action := v.request.Action; {
	case v.err != nil:
	case v.installs:
		m.isInstalled = true
		m.visitSoon()
	case !isForThisInstance:
		m.visitSoon()
	case action == daemon.Start:
		m.isCurrent = v.status.Running
		m.isInstalled = v.status.Running
	case action == daemon.Inspect:
		m.isCurrent = m.runs(l.state.Instance)
	case !v.status.Running:
		m.Started = 0
		m.isCurrent = false
		m.visitSoon()
		if m.line == nil {
			l.noteHost(m, fmt.Sprintf("host %s has left", m.Host.Name))
		}
	}
}

// record stores what a visit has found, and tells the user what is wrong.
func (l *loop) record(v *visit) {
	m := v.hostState
	if v.status.Failure != "" {
		m.failure = v.status.Failure
		l.noteHost(m, fmt.Sprintf("host %s: %s (log: %s)", m.Host.Name, m.failure, v.log))
	}
	if v.began.Before(m.visitedAt) {
		return
	}

	m.visitedAt = v.began
	m.err = v.err
	if v.err != nil {
		// The machine that comes back at this address may be another one.
		m.isInstalled = false

		// If no host works at the start, the errors are returned instead.
		isReturned := !l.hasConnected && len(only(l.state.Hosts, (*hostState).isWanted)) == 1
		if m.isWanted() && !isReturned {
			l.noteHost(m, v.err.Error()+"; it is skipped, and tried again")
		}
		return
	}

	m.status = v.status
	if !v.status.Time.IsZero() {
		m.clockAhead = time.Until(v.status.Time)
	}

	hasLeader := l.askedAt.IsZero() && !l.connectedAt.IsZero() && time.Since(l.connectedAt) > joinTimeout
	if hasLeader && m.runs(l.state.Instance) && !m.isDeparting() && m.status.Silence > joinTimeout {
		l.noteHost(m, fmt.Sprintf("host %s cannot reach the coordinators at %s; open that port to it",
			m.Host.Name, strings.Join(l.state.addresses(), ", ")))
	}
}

// noteJoined records that a host works, so that its next problem is reported, and handled at once.
func (l *loop) noteJoined(m *hostState) {
	if m.lastNote != "" {
		l.cfg.Note(fmt.Sprintf("host %s has joined", m.Host.Name))
	}
	m.lastNote = ""
	m.failure = ""
	m.visitSoon()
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
