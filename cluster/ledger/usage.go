package ledger

import (
	"cmp"
	"slices"
	"time"

	"carillon/internal/strictmath"
	"carillon/job"
)

// This file records who has used the cluster, and who has done what. Durations are measured on State.Clock.

// Usage is an owner's accumulated use of devices, as of the Time field. A node on a CPU counts as one device.
type Usage struct {
	Time    time.Time `json:"time"`
	Devices int       `json:"devices"` // number of devices in the rosters of the owner's jobs
	Seconds float64   `json:"seconds"` // total device seconds
	Recent  float64   `json:"recent"`  // an exponential moving average of Devices
}

// usageTime is the time constant of Usage.Recent.
const usageTime = time.Hour

// At returns the usage at a later time.
func (u Usage) At(now time.Time) Usage {
	elapsed := max(0, now.Sub(u.Time)).Seconds()
	devices := float64(u.Devices)
	u.Time = now

	// The float64 conversions stop the compiler from using fused multiply-adds. Those round differently and are used
	// only on some architectures, so the coordinators' copies of the ledger would diverge.
	u.Seconds += float64(devices * elapsed)
	u.Recent = devices + float64((u.Recent-devices)*strictmath.Exp(-elapsed/usageTime.Seconds()))
	return u
}

// RunTime returns how long the job has had a roster, since it was last submitted.
func (j *Job) RunTime(now time.Time) time.Duration {
	if j.Devices == 0 {
		return j.Ran
	}
	return j.Ran + max(0, now.Sub(j.Resized))
}

// account updates the usage records when the number of a job's devices has changed. It charges the owner for the
// time until now at the old number, and then records the new one. It modifies j, which must be a private copy.
func (s *State) account(j *Job, now time.Time) {
	devices := j.Roster.Devices()
	if j.End != nil || j.Roster.Waits {
		devices = 0
	}
	if devices == j.Devices {
		return
	}

	u := s.Usage[j.Owner].At(now)
	u.Devices += devices - j.Devices
	s.Usage = copyOf(s.Usage)
	s.Usage[j.Owner] = u

	j.Ran = j.RunTime(now)
	j.Devices = devices
	j.Resized = now
}

// Action is a line of the audit log.
type Action struct {
	Time time.Time `json:"time"`
	User string    `json:"user"`
	Job  job.ID    `json:"job,omitempty"`
	What string    `json:"what"` // such as "cancel" or "priority 5"
}

// maxActions is the length of the audit log.
const maxActions = 2000

// audit adds a user's entry to the audit log. If the log is full, it evicts the oldest action of the user with the
// most actions, so that no user can push out the actions of others.
func (s *State) audit(e Entry) {
	if e.Action == "" {
		return
	}

	if e.Certificate != "" && !slices.Contains(s.Certificates, e.Certificate) {
		s.Certificates = append(slices.Clip(s.Certificates), e.Certificate)
	}

	s.Audit = append(slices.Clone(s.Audit), Action{
		Time: e.Time,
		User: e.User,
		Job:  e.Job,
		What: e.Action,
	})
	if len(s.Audit) <= maxActions {
		return
	}

	counts := map[string]int{}
	for _, a := range s.Audit {
		counts[a.User]++
	}

	// MaxFunc returns the first of the actions whose user has the most, which is the oldest.
	oldest := slices.MaxFunc(s.Audit, func(a, b Action) int { return cmp.Compare(counts[a.User], counts[b.User]) })
	i := slices.Index(s.Audit, oldest)
	s.Audit = slices.Delete(s.Audit, i, i+1)
}
