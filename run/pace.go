package run

import (
	"strings"
	"time"
)

// Pace estimates a job's remaining time from its speed since the first step that was seen.
type Pace struct {
	since time.Time
	from  uint64
}

// Left returns the time until the last step, or 0 if it is not known yet. The first call starts measuring the speed.
// If the job later goes back to a step before that call's, as in a rollback, the measurement starts again.
func (p *Pace) Left(now time.Time, step, steps uint64) time.Duration {
	if p.since.IsZero() || step < p.from {
		*p = Pace{since: now, from: step}
	}
	if step <= p.from || step >= steps {
		return 0
	}
	return now.Sub(p.since) / time.Duration(step-p.from) * time.Duration(steps-step)
}

// FormatLeft formats a duration with its two largest units: 3h20m, 2m5s, 40s.
func FormatLeft(d time.Duration) string {
	if d >= time.Hour {
		return strings.TrimSuffix(d.Round(time.Minute).String(), "0s")
	}
	return max(d, time.Second).Round(time.Second).String()
}
