package ssh

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"

	"carillon/cluster/api"
	"carillon/cluster/client"
	"carillon/cluster/daemon"
	"carillon/internal/timeouts"
	"carillon/job"
)

// This file is the part of the loop that starts and replaces coordinators. Its rules are in quorum.go.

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
			if m.isReachable() {
				m.avoidedUntil = time.Now().Add(avoidTime)
			}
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
	} else if hasBetterCoordinators(l.state, time.Now()) {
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

	chosen := chooseCoordinators(l.state.Hosts, time.Now())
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
