package cluster

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/client"
	"carillon/cluster/pki"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/train/roster"
)

// progress monitors alice's job, and measures the times without a step.
type progress struct {
	mu           sync.Mutex
	status       api.Status    // the latest status
	id           job.ID        // the monitored job
	step         uint64        // the current step, which decreases in a rollback
	since        time.Time     // when the last step was made
	recent       string        // the faults since the last step
	excused      bool          // no node can run a step
	longest      time.Duration // the longest time between two steps
	longestAfter string        // the faults during that time
}

// pollInterval is the time between two status requests.
const pollInterval = 20 * time.Millisecond

func monitorProgress(c *cluster) *progress {
	id, err := pki.Load(pki.FilesIn(c.path("alice")))
	if err != nil {
		c.t.Fatal(err)
	}
	user, err := client.Dial(c.addresses(coordinatorNames), id)
	if err != nil {
		c.t.Fatal(err)
	}

	p := &progress{}
	done := make(chan struct{})
	ctx, stop := context.WithCancel(context.Background())

	go func() {
		defer close(done)
		p.follow(ctx, user)
	}()
	c.t.Cleanup(func() {
		stop()
		testtool.Receive(c.t, done)
		user.Close()
	})
	return p
}

func (p *progress) follow(ctx context.Context, user *client.Client) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()

	for ctx.Err() == nil {
		if s, err := currentStatus(ctx, user); err == nil {
			p.see(s)
		}

		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
}

// currentStatus returns the status of the user's current job. It gives up after a second.
func currentStatus(ctx context.Context, user *client.Client) (api.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()

	id, err := user.Resolve(ctx, "")
	if err != nil {
		return api.Status{}, err
	}
	return user.Status(ctx, id)
}

// see records a status.
func (p *progress) see(s api.Status) {
	p.mu.Lock()
	defer p.mu.Unlock()

	now := time.Now()
	p.status = s
	switch {
	case s.Job != p.id || s.End != nil || p.excused:
		p.id = s.Job
		p.since = now
	case s.Step > p.step:
		if gap := now.Sub(p.since); gap > p.longest {
			p.longest = gap
			p.longestAfter = p.recent
		}
		p.since = now
		p.recent = ""
	}
	p.step = s.Step
}

func (p *progress) last() api.Status {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.status
}

// currentStall returns how long ago the last step was made, and which faults struck since.
func (p *progress) currentStall() (time.Duration, string) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.excused || p.since.IsZero() {
		return 0, ""
	}
	return time.Since(p.since), p.recent
}

// note adds a fault to those since the last step.
func (p *progress) note(what string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.recent = strings.TrimPrefix(p.recent+"; "+what, "; ")
}

// excuse sets whether the job is allowed to stall, and restarts the measurement of the current stall.
func (p *progress) excuse(excused bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.excused = excused
	p.since = time.Now()
}

// trains reports whether a machine is on the current roster.
func (p *progress) trains(name string) bool {
	return slices.ContainsFunc(p.last().Roster.Members, func(m roster.Member) bool { return m.Name == name })
}
