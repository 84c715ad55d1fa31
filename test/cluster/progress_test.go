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
	"carillon/internal/testing/testtool"
	"carillon/job"
	"carillon/train/roster"
)

// progress watches alice's job, and measures the times without a step.
type progress struct {
	mu           sync.Mutex
	status       api.Status // the last one
	id           job.ID     // of the job that is watched
	step         uint64     // it falls when the job goes back to a checkpoint
	since        time.Time  // of the last step that was made
	recent       string     // the faults since then
	excused      bool       // no node can run a step
	longest      time.Duration
	longestAfter string
}

// pollInterval is the time between two questions for the status.
const pollInterval = 20 * time.Millisecond

func watchProgress(c *cluster) *progress {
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
	go func() { defer close(done); p.watch(ctx, user) }()
	c.t.Cleanup(func() { stop(); testtool.Receive(c.t, done); user.Close() })
	return p
}

func (p *progress) watch(ctx context.Context, user *client.Client) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for ctx.Err() == nil {
		limited, cancel := context.WithTimeout(ctx, time.Second)
		var s api.Status
		id, err := user.Resolve(limited, "")
		if err == nil {
			s, err = user.Status(limited, id)
		}
		cancel()
		if err == nil {
			p.see(s)
		}
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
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
			p.longest, p.longestAfter = gap, p.recent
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

// standsStill returns how long ago the last step was made, and which faults struck since.
func (p *progress) standsStill() (time.Duration, string) {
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

// excuse says that no step can be made from now on, or that there can be one again.
func (p *progress) excuse(yes bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.excused, p.since = yes, time.Now()
}

// trains says whether a machine is on the current roster.
func (p *progress) trains(name string) bool {
	return slices.ContainsFunc(p.last().Roster.Members, func(m roster.Member) bool { return m.Name == name })
}
