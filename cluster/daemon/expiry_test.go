package daemon

import (
	"testing"
	"time"

	"carillon/job"
)

func TestWhenADaemonExpires(t *testing.T) {
	const maxWait = 12 * time.Hour
	start := time.Now()

	// A leader says each state an hour after the one before.
	for _, tt := range []struct {
		name   string
		states []job.State
		want   time.Duration
	}{
		{"no leader", nil, maxWait},
		{"the job is never submitted", []job.State{"", ""}, maxWait},
		{"the leader falls silent", []job.State{job.Running, job.Waiting}, 2*time.Hour + maxWait},
		{"the job ends", []job.State{job.Running, job.Finished}, 2*time.Hour + cleanupDelay},
		{"the job is resumed", []job.State{job.Stopped, job.Running}, 2*time.Hour + maxWait},
	} {
		o := observations{started: start}
		for i, state := range tt.states {
			o.hear(start.Add(time.Duration(i+1)*time.Hour), state)
		}

		before := o.whyExpired(start.Add(tt.want), maxWait)
		after := o.whyExpired(start.Add(tt.want+time.Second), maxWait)
		if before != "" || after == "" {
			t.Errorf("%s: %q after %v, and %q a second later", tt.name, before, tt.want, after)
		}
	}
}
