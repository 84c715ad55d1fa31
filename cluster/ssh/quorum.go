package ssh

import (
	"slices"
	"time"

	"carillon/cluster/daemon"
	"carillon/internal/timeouts"
)

// This file decides when the coordinators are replaced, and by which (cluster/PROTOCOL.md#launch-replaces-its-coordinators). Its
// functions are pure.

const (
	// leaderTimeout is how long a host may hear from no leader before it counts as having none. It leaves time for an election.
	leaderTimeout = timeouts.Network + timeouts.Suspect
	// quorumTimeout replaces leaderTimeout while a majority of the coordinators runs. They may be starting, or have slow disks.
	quorumTimeout = 90 * time.Second
)

// hasLostMajority reports whether the coordinators of an instance, to which this machine gets no answer, must be replaced. It
// relies only on what the hosts have just said, because this machine may be the one that is cut off.
func hasLostMajority(s *state) bool {
	running := 0
	ended := 0
	var longestSilence time.Duration

	for _, m := range s.Hosts {
		// A host that has left sends no heartbeats, so only its coordinator still listens.
		if m.runs(s.Instance) && (!m.status.Leaving || s.isCoordinator(m)) {
			longestSilence = max(longestSilence, m.status.Silence)
		}

		switch {
		case !s.isCoordinator(m):
		case m.runs(s.Instance):
			running++
		case m.isReachable() && m.Started == s.Instance.Number && !m.isBusy:
			ended++
		}
	}

	voters := len(s.Coordinators)
	switch {
	case !isMajority(voters-ended, voters):
		return true
	case anyHearsLeader(s.Hosts, s.Instance):
		return false
	case isMajority(running, voters):
		return longestSilence >= quorumTimeout
	}
	return longestSilence >= leaderTimeout
}

// failsToStart reports whether new coordinators, which have never answered this machine, never will. They need each other for their
// first election. They do not have the job yet, so replacing them loses nothing.
func failsToStart(s *state) bool {
	isMissing := func(m *hostState) bool { return s.isCoordinator(m) && !m.isBusy && !m.runs(s.Instance) }
	return slices.ContainsFunc(s.Hosts, isMissing) || anyHearsLeader(s.Hosts, s.Instance)
}

func isMajority(n, of int) bool { return 2*n > of }

func anyHearsLeader(hosts []*hostState, instance daemon.Instance) bool {
	return slices.ContainsFunc(hosts, func(m *hostState) bool {
		return m.runs(instance) && m.status.HasHeard && m.status.Silence < leaderTimeout
	})
}

// willLoseMajority reports whether the departing hosts will leave too few coordinators. isHeard says whether the leader hears from a
// host's coordinator.
func willLoseMajority(s *state, isHeard func(*hostState) bool) bool {
	staying := 0
	departing := 0

	for _, m := range s.Hosts {
		switch {
		case !s.isCoordinator(m) || !isHeard(m):
		case m.isDeparting():
			departing++
		default:
			staying++
		}
	}
	return departing > 0 && !isMajority(staying, len(s.Coordinators))
}

// hasBetterCoordinators reports whether a host with a role could take over from coordinators that have none.
func hasBetterCoordinators(s *state, now time.Time) bool {
	isBetter := func(m *hostState) bool { return m.hasRole() && m.mayCoordinate(now) }
	hasRoleNow := slices.ContainsFunc(only(s.Hosts, s.isCoordinator), (*hostState).hasRole)
	return !hasRoleNow && slices.ContainsFunc(chooseCoordinators(s.Hosts, now), isBetter)
}

// chooseCoordinators returns the hosts of new coordinators: three if there are as many, or else one, or none if no host is usable.
// It avoids hosts whose coordinator has lately failed to start, and otherwise prefers those with a role.
func chooseCoordinators(hosts []*hostState, now time.Time) []*hostState {
	usable := only(hosts, func(m *hostState) bool { return m.isReachable() && m.isInstalled && !m.isDeparting() })

	hasNotFailed := func(m *hostState) bool { return m.mayCoordinate(now) }
	for _, isPreferred := range []func(*hostState) bool{hasNotFailed, (*hostState).hasRole} {
		if slices.ContainsFunc(usable, isPreferred) {
			usable = only(usable, isPreferred)
		}
	}

	if len(usable) >= 3 {
		return usable[:3]
	}
	return usable[:min(len(usable), 1)]
}

func only(hosts []*hostState, keep func(*hostState) bool) []*hostState {
	return slices.DeleteFunc(slices.Clone(hosts), func(m *hostState) bool { return !keep(m) })
}
