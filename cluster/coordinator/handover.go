package coordinator

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/wire"
)

// Raft replaces a leader that is silent. It does not notice one that no node can reach, whose
// disk hangs, or that is stuck on a lock. So the coordinators tell each other which machines
// reach them and what is wrong with them, and a leader steps down if another coordinator
// would serve better.

// report is what a coordinator tells the others about itself.
type report struct {
	ID      string   `json:"id"`                // the coordinator's voter id
	Fault   string   `json:"fault,omitempty"`   // why the coordinator cannot lead, or why it stepped down
	Heard   []string `json:"heard,omitempty"`   // machines that have sent heartbeats to the coordinator lately
	Reached []string `json:"reached,omitempty"` // the machines in Heard, plus those that are connected but send it no heartbeats
	api.Details
}

// successor returns the coordinator that should replace the current leader, and why. It returns nil if none would
// serve strictly better, so that leadership does not flap between equals.
func successor(current report, others []report) (best *report, why string) {
	for _, r := range others {
		reason := r.servesBetter(current)
		if reason == "" {
			continue
		}
		if best == nil || r.compare(*best) > 0 {
			best = &r
			why = reason
		}
	}
	return best, why
}

// servesBetter returns why r should replace the current leader, or "". There are two reasons:
//   - Some machines are cut off from the leader, and more machines reach r.
//   - The leader has a fault, r has none, and at least as many machines reach r.
func (r report) servesBetter(current report) string {
	// Machines send heartbeats to a follower if the leader is late or silent. So a machine that only r hears
	// from is cut off from the leader.
	cutOff := slices.DeleteFunc(slices.Clone(r.Heard), func(m string) bool { return slices.Contains(current.Heard, m) })

	switch {
	case len(cutOff) > 0 && len(r.Reached) > len(current.Heard):
		return fmt.Sprintf("%s can reach other coordinators, but not this one", strings.Join(cutOff, ", "))
	case current.Fault != "" && r.Fault == "" && len(r.Reached) >= len(current.Heard):
		return current.Fault
	}
	return ""
}

// compare is positive if r would be a better leader than other. It prefers the one that more machines reach, then the
// one without a fault, whose empty Fault sorts first. The ID breaks ties.
func (r report) compare(other report) int {
	return cmp.Or(
		cmp.Compare(len(r.Reached), len(other.Reached)),
		cmp.Compare(other.Fault, r.Fault),
		cmp.Compare(r.ID, other.ID),
	)
}

// tenure decides when a leader steps down.
type tenure struct {
	unfitSince time.Time // when another coordinator became the better leader; zero if there is none
	resigned   time.Time // when this coordinator last resigned
	times      int       // number of recent resignations
}

const (
	// maxBackOff is how often the wait before a resignation is doubled, at most.
	maxBackOff = 3
	// backOffMemory is how long after a resignation the back-off is reset.
	backOffMemory = 10 * time.Minute
)

// update records whether the leader is unfit, which means that another coordinator would serve better. Once the
// leader has been unfit for long enough, update counts a resignation and returns true. The argument patience is the
// initial wait. It doubles after each resignation, so that a problem that no leader can solve causes fewer elections.
func (t *tenure) update(now time.Time, unfit bool, patience time.Duration) (mustResign bool) {
	if now.Sub(t.resigned) > backOffMemory {
		t.times = 0
	}

	if !unfit {
		t.unfitSince = time.Time{}
		return false
	}
	if t.unfitSince.IsZero() {
		t.unfitSince = now
	}

	wait := patience << min(t.times, maxBackOff)
	if now.Sub(t.unfitSince) < wait {
		return false
	}

	*t = tenure{resigned: now, times: t.times + 1}
	return true
}

// supervise lets this coordinator step down when another would serve better. It takes no
// lock that the coordinator's other work holds, because that work may be hanging.
func (c *Coordinator) supervise(ctx context.Context) {
	var t tenure
	tick := time.NewTicker(c.reportInterval() / 2)
	defer tick.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}

		now := time.Now()
		term := c.ledger.Term()
		last := c.gaveUp.Load()
		leadsAgain := last != nil && term > last.term
		if leadsAgain {
			c.gaveUp.Store(nil)
		}

		next, why := successor(c.ownReport(now), c.otherReports(now))
		isUnfit := next != nil && c.ledger.Elected()
		mustResign := t.update(now, isUnfit, 2*c.reportInterval())
		if !mustResign {
			continue
		}

		c.log.Warn("this coordinator is stepping down", "to", next.ID, "why", why)
		c.gaveUp.Store(&resignation{at: now, term: term, why: why})
		c.ledger.Resign(next.ID)
	}
}

// resignation says when and why a coordinator stepped down.
type resignation struct {
	at   time.Time
	term uint64
	why  string
}

// resignationMemory is how long a coordinator that stepped down keeps reporting its fault. It cannot find out
// whether the fault persists until it leads again.
const resignationMemory = time.Hour

// ownReport returns what this coordinator tells the others.
func (c *Coordinator) ownReport(now time.Time) report {
	if fault := c.stallReason(now); fault != "" { // A stalled coordinator serves no machine, so it lists none.
		return report{ID: c.voterID(), Fault: fault, Details: c.ownDetails()}
	}

	h := c.leader.Health()
	r := report{ID: c.voterID(), Fault: h.Fault, Heard: h.Heard, Reached: slices.Clone(h.Heard), Details: c.ownDetails()}

	if _, err := c.cfg.Identity.CheckExpiry(now); err != nil {
		r.Fault = "its certificate has expired"
	}

	last := c.gaveUp.Load()
	resignedRecently := last != nil && now.Sub(last.at) < resignationMemory
	if resignedRecently && !c.ledger.Elected() {
		r.Fault = fmt.Sprintf("stepped down at %s: %s", last.at.Format(time.TimeOnly), last.why)
	}

	for _, id := range c.hub.Nodes() {
		r.Reached = append(r.Reached, wire.MachineOf(id.Name()))
	}
	slices.Sort(r.Reached)
	r.Reached = slices.Compact(r.Reached)
	return r
}

// stallReason returns why this coordinator can do nothing at all, or "". Either its disk cannot be written, or the
// main loop of its leader.Leader has been stuck for twice Config.Patience.
func (c *Coordinator) stallReason(now time.Time) string {
	if err := c.ledger.DiskError(c.cfg.Patience); err != nil {
		return err.Error()
	}
	if stalledFor := now.Sub(c.leader.Health().At); stalledFor > 2*c.cfg.Patience {
		return fmt.Sprintf("it has been stalled for %v; restart it", stalledFor.Round(time.Second))
	}
	return ""
}
