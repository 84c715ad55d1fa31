package ssh

import (
	"fmt"
	"slices"
	"time"

	"carillon/cluster/daemon"
	"carillon/job"
)

// hostState is a host that is in the host file, or may still run a daemon. Its exported fields are stored.
type hostState struct {
	Host    Host   `json:"host"`    // the line with which the daemon is started
	Machine string `json:"machine"` // its name in the cluster
	Program string `json:"program"` // the program's path there; "" until it was copied
	Started int    `json:"started"` // the last instance for which a daemon was started there, or 0

	line      *Host     // its line in the host file now; nil if it was removed
	removedAt time.Time // when that happened

	isBusy      bool          // whether a visit is under way
	isInstalled bool          // whether the host is known to have this process's program
	isCurrent   bool          // whether its daemon is known to have the current instance and credentials
	nextVisit   time.Time     // the earliest time of the next visit
	delay       time.Duration // the time between two visits, which grows until the host has joined
	foreground  *foreground   // nil unless the runner needs the foreground

	// These fields are the outcome of the latest visit.
	visitedAt  time.Time // when it began; zero if there was none
	err        error
	status     daemon.Status // of the latest visit without an error
	clockAhead time.Duration // how far the host's clock is ahead of this machine's

	failure      string    // why its last daemon has ended; "" once another has joined
	avoidedUntil time.Time // until when others are preferred as coordinators, because one there has never answered
	lastNote     string    // what the user was last told about the host
}

// isWanted reports whether the host file still has the line with which the host is started.
func (m *hostState) isWanted() bool { return m.line != nil && *m.line == m.Host }

// isDeparting reports whether the host is about to go.
func (m *hostState) isDeparting() bool { return !m.isWanted() || m.status.Leaving }

// isReachable reports whether the latest visit has succeeded.
func (m *hostState) isReachable() bool { return !m.visitedAt.IsZero() && m.err == nil }

// runs reports whether the latest visit has found a daemon of an instance.
func (m *hostState) runs(instance daemon.Instance) bool {
	return m.isReachable() && m.status.Running && m.status.Instance == instance
}

// avoidTime is how long a host is avoided as a coordinator. The cause may be a closed port, or just an outage of the store.
const avoidTime = time.Hour

func (m *hostState) mayCoordinate(now time.Time) bool { return !now.Before(m.avoidedUntil) }

func (m *hostState) hasRole() bool { return m.Host.Role != "" }

func (m *hostState) trains() bool { return m.Host.Role != CoordinatorOnly }

// The time between two visits doubles from minVisitDelay. A host that was removed from the file is probably gone for good, so it is
// tried less often.
const (
	minVisitDelay        = 2 * time.Second
	maxVisitDelay        = 30 * time.Second
	maxRemovedVisitDelay = 5 * time.Minute
)

// backOff schedules the next visit.
func (m *hostState) backOff(now time.Time) {
	limit := maxVisitDelay
	if m.line == nil {
		limit = maxRemovedVisitDelay
	}

	m.delay = min(max(2*m.delay, minVisitDelay), limit)
	m.nextVisit = now.Add(m.delay)
}

// visitSoon lets the next visit begin at once.
func (m *hostState) visitSoon() {
	m.delay = 0
	m.nextVisit = time.Time{}
}

// withHosts returns the hosts for a new content of the host file. Those that it lacks come last.
func withHosts(hosts []*hostState, lines []Host, now time.Time) (next []*hostState) {
	for _, h := range lines {
		i := slices.IndexFunc(hosts, func(m *hostState) bool { return m.Host.Name == h.Name })
		if i < 0 {
			hosts = append(hosts, &hostState{Host: h, Machine: machineName(h, hosts)})
			i = len(hosts) - 1
		}

		m := hosts[i]
		if m.line == nil || *m.line != h {
			m.visitSoon()
		}
		m.line = &h
		next = append(next, m)
	}

	for _, m := range hosts {
		if slices.Contains(next, m) {
			continue
		}
		if m.line != nil || m.removedAt.IsZero() {
			m.removedAt = now
			m.visitSoon()
		}
		m.line = nil
		next = append(next, m)
	}
	return next
}

// machineName returns a name for a new host that is like its host's, and valid in a certificate. 10.0.0.7 becomes 10-0-0-7.
func machineName(h Host, others []*hostState) string {
	base := fmt.Sprintf("%.50s", job.IDFor(Host{Name: h.Name}.Addr()))

	name := base
	for n := 2; slices.ContainsFunc(others, func(m *hostState) bool { return m.Machine == name }); n++ {
		name = fmt.Sprint(base, "-", n)
	}
	return name
}
