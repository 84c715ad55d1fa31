package daemon

import (
	"fmt"
	"time"

	"carillon/job"
)

// cleanupDelay is how long a daemon outlives its job, unless Config.MaxWait is shorter. A user who returns in this time gets its log.
const cleanupDelay = 5 * time.Minute

// observations is what a daemon has seen of its cluster. A time is zero until it has happened.
type observations struct {
	started time.Time
	heard   time.Time // when a leader was heard last
	open    time.Time // when a leader last said that the job has not ended
	ended   time.Time // since when the leader says that the job has ended
	left    time.Time // when the agent left the cluster, or the host was told to shut down
}

// hear records a message from a leader. state is "" until the job is submitted.
func (o *observations) hear(now time.Time, state job.State) {
	o.heard = now

	switch {
	case state == "":
	case !state.HasEnded():
		o.open = now
		o.ended = time.Time{}
	case o.ended.IsZero():
		o.ended = now
	}
}

// silence returns the time since a leader was heard, or else since the start.
func (o observations) silence(now time.Time) time.Duration { return o.since(now, o.heard) }

func (o observations) since(now, t time.Time) time.Duration {
	if t.IsZero() {
		return now.Sub(o.started)
	}
	return now.Sub(t)
}

// whyExpired returns why the daemon must exit, or "". As long as a leader has the job, that leader decides when to give it up.
func (o observations) whyExpired(now time.Time, maxWait time.Duration) string {
	delay := min(cleanupDelay, maxWait)

	switch {
	case !o.ended.IsZero() && now.Sub(o.ended) > delay:
		return "the job has ended"
	case !o.left.IsZero() && now.Sub(o.left) > delay:
		return "this host has left the cluster"
	case o.ended.IsZero() && o.since(now, o.open) > maxWait:
		return fmt.Sprintf("no leader has had a job for this host for %v", maxWait)
	}
	return ""
}
