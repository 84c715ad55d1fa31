package ssh

import (
	"fmt"
	"slices"
	"time"

	"carillon/cluster/daemon"
	"carillon/job"
)

// member is a host that is in the host file, or may still run a daemon. Its exported fields are stored.
type member struct {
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
	attachment  *attachment   // nil unless the runner is attached

	// These fields are the outcome of the latest visit.
	visitedAt  time.Time // when it began; zero if there was none
	err        error
	status     daemon.Status // of the latest visit without an error
	clockAhead time.Duration // how far the host's clock is ahead of this machine's

	failure  string // why its last daemon has ended; "" once another has joined
	lastNote string // what the user was last told about the host
}

// isWanted reports whether the host file still has the line with which the host is started.
func (m *member) isWanted() bool { return m.line != nil && *m.line == m.Host }

// isDeparting reports whether the host is about to go.
func (m *member) isDeparting() bool { return !m.isWanted() || m.status.Leaving }

// isReachable reports whether the latest visit has succeeded.
func (m *member) isReachable() bool { return !m.visitedAt.IsZero() && m.err == nil }

// runs reports whether the latest visit has found a daemon of an instance.
func (m *member) runs(instance daemon.Instance) bool {
	return m.isReachable() && m.status.Running && m.status.Instance == instance
}

func (m *member) trains() bool { return m.Host.Role != CoordinatorOnly }

// The time between two visits doubles from minVisitDelay. A host that was removed from the file is probably gone for good, so it is
// tried less often.
const (
	minVisitDelay        = 2 * time.Second
	maxVisitDelay        = 30 * time.Second
	maxRemovedVisitDelay = 5 * time.Minute
)

// backOff schedules the next visit.
func (m *member) backOff(now time.Time) {
	limit := maxVisitDelay
	if m.line == nil {
		limit = maxRemovedVisitDelay
	}

	m.delay = min(max(2*m.delay, minVisitDelay), limit)
	m.nextVisit = now.Add(m.delay)
}

// visitSoon lets the next visit begin at once.
func (m *member) visitSoon() {
	m.delay = 0
	m.nextVisit = time.Time{}
}

// withHosts returns the members for a new content of the host file. Those that it lacks come last.
func withHosts(members []*member, hosts []Host, now time.Time) (next []*member) {
	for _, h := range hosts {
		i := slices.IndexFunc(members, func(m *member) bool { return m.Host.Name == h.Name })
		if i < 0 {
			members = append(members, &member{Host: h, Machine: machineName(h, members)})
			i = len(members) - 1
		}

		m := members[i]
		if m.line == nil || *m.line != h {
			m.visitSoon()
		}
		m.line = &h
		next = append(next, m)
	}

	for _, m := range members {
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

// machineName returns a name for a new member that is like its host's, and valid in a certificate. 10.0.0.7 becomes 10-0-0-7.
func machineName(h Host, others []*member) string {
	base := fmt.Sprintf("%.50s", job.IDFor(Host{Name: h.Name}.Addr()))

	name := base
	for n := 2; slices.ContainsFunc(others, func(m *member) bool { return m.Machine == name }); n++ {
		name = fmt.Sprint(base, "-", n)
	}
	return name
}
