package coordinator

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/wire"
	"carillon/internal/version"
	"carillon/job"
)

// The coordinators regularly send each other a report, which says what is wrong with the sender and which machines
// reach it. The leader steps down if the reports show that another coordinator would serve better (handover.go).

// verbReport is the request by which coordinators exchange reports. Its payload and its answer are both a report.
const verbReport = "report"

func (c *Coordinator) reportInterval() time.Duration { return c.cfg.Patience / 5 }

// exchangeReport stores the report that another coordinator has sent, and replies with this coordinator's own.
func (c *Coordinator) exchangeReport(payload []byte) ([]byte, error) {
	if err := c.receiveReport(payload); err != nil {
		return nil, err
	}
	return json.Marshal(c.ownReport(time.Now()))
}

// receivedReport is a report of another coordinator.
type receivedReport struct {
	report
	at time.Time
}

func (c *Coordinator) receiveReport(data []byte) error {
	var r report
	if err := json.Unmarshal(data, &r); err != nil {
		return fmt.Errorf("report of a coordinator: %w", err)
	}

	c.reportsMu.Lock()
	defer c.reportsMu.Unlock()
	c.reports[r.ID] = receivedReport{report: r, at: time.Now()}
	return nil
}

// otherReports returns the recent reports of the other voters, sorted by id.
func (c *Coordinator) otherReports(now time.Time) (out []report) {
	c.reportsMu.Lock()
	defer c.reportsMu.Unlock()

	for _, id := range slices.Sorted(maps.Keys(c.reports)) {
		if r := c.reports[id]; id != c.voterID() && now.Sub(r.at) < 2*c.cfg.Patience {
			out = append(out, r.report)
		}
	}
	return out
}

// exchangeReports exchanges reports with the coordinator at url until ctx ends. Each coordinator gets its own
// connection, so that an unresponsive one does not delay the others.
func (c *Coordinator) exchangeReports(ctx context.Context, url string) {
	other, err := c.dialCoordinators(url)
	if err != nil {
		c.log.Error("connect to another coordinator", "error", err)
		return
	}
	defer other.Close()

	tick := time.NewTicker(c.reportInterval())
	defer tick.Stop()

	for ctx.Err() == nil {
		c.closeRevoked(other)
		c.sendReport(ctx, other)
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
}

func (c *Coordinator) sendReport(ctx context.Context, other *wire.Control) {
	data, err := json.Marshal(c.ownReport(time.Now()))
	if err != nil {
		return
	}

	answers, _ := other.RequestAll(ctx, wire.Voters, verbReport, data) // The other coordinator may be down.
	for _, a := range answers {
		_ = c.receiveReport(a)
	}
}

// coordinatorFaults lists what is wrong with the coordinators, for the job's status.
func (c *Coordinator) coordinatorFaults(now time.Time) (out []string) {
	all := append(c.otherReports(now), report{ID: c.voterID(), Fault: c.stallReason(now)})
	for _, r := range all {
		if r.Fault != "" {
			out = append(out, fmt.Sprintf("coordinator %s: %s", job.NodeID(r.ID).Name(), r.Fault))
		}
	}
	return out
}

func (c *Coordinator) ownDetails() api.Details {
	d := api.Details{Program: version.Program(), Leaving: c.isLeaving.Load()}
	if c.cfg.Identity != nil {
		d.Expires = c.cfg.Identity.Expires()
	}
	return d
}

// details returns each coordinator's last reported version and certificate expiry, by ID. It includes stale reports,
// because an expired certificate may be the very reason why a coordinator has stopped reporting.
func (c *Coordinator) details() map[string]api.Details {
	all := map[string]api.Details{c.voterID(): c.ownDetails()}
	servers := c.ledger.Servers()

	c.reportsMu.Lock()
	defer c.reportsMu.Unlock()

	for _, p := range servers {
		if r, heard := c.reports[p.ID]; heard && p.ID != c.voterID() {
			all[p.ID] = r.Details
		}
	}
	return all
}
