package ssh

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"carillon/cluster/daemon"
)

// This file is the part of the loop that makes the running hosts equal to the wanted ones.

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
