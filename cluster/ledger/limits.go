package ledger

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"carillon/cluster/pki"
)

// This file has the limits that bind users (cluster/PROTOCOL.md#an-administrator-binds-the-user).

// Limits apply to everybody but administrators.
type Limits struct {
	Priority int `json:"priority"`  // the highest priority that a user may give a job
	OpenJobs int `json:"open_jobs"` // the most open jobs that an owner may have
}

// LimitsUpdate changes the Limits. Fields that are nil keep their values.
type LimitsUpdate struct {
	Priority *int `json:"priority,omitempty"`
	OpenJobs *int `json:"open_jobs,omitempty"`
}

var defaultLimits = Limits{Priority: 0, OpenJobs: 200}

// The last reservedJobs places of the queue are for owners with fewer than fewJobs open jobs, so that a few large
// sweeps cannot lock these owners out.
const (
	reservedJobs = 100
	fewJobs      = 5
)

// Limits returns the cluster's limits.
func (s *State) Limits() Limits { return valueOr(s.ChangedLimits, defaultLimits) }

// valueOr returns *p, or fallback if p is nil.
func valueOr[T any](p *T, fallback T) T {
	if p == nil {
		return fallback
	}
	return *p
}

func (s *State) changeLimits(u LimitsUpdate) {
	old := s.Limits()
	s.ChangedLimits = &Limits{
		Priority: valueOr(u.Priority, old.Priority),
		OpenJobs: valueOr(u.OpenJobs, old.OpenJobs),
	}
}

// checkAdmission returns an error if a job that an entry creates or reopens may not enter the queue.
func (s *State) checkAdmission(e Entry, j *Job) error {
	open := s.OpenJobs()
	own := 0
	for _, other := range open {
		if other.Owner == j.Owner {
			own++
		}
	}

	switch {
	case len(open) >= MaxOpenJobs:
		return fmt.Errorf("the queue is full (%d jobs); submit again when one has ended: %w", MaxOpenJobs, ErrVoid)
	case e.Admin:
		return nil
	case slices.Contains(s.Revoked, pki.Name{Role: pki.User, Name: j.Owner}.String()):
		// A revoked user may still send requests through a server.
		return fmt.Errorf("its owner, %s, is revoked: %w", j.Owner, ErrVoid)
	case own >= s.Limits().OpenJobs:
		return fmt.Errorf("%s has %d open jobs, and the limit for an owner is %d; submit again when one has ended: %w",
			j.Owner, own, s.Limits().OpenJobs, ErrVoid)
	case own >= fewJobs && len(open) >= MaxOpenJobs-reservedJobs:
		return fmt.Errorf("the queue is nearly full, and its last %d places are for owners with fewer than %d open jobs: %w",
			reservedJobs, fewJobs, ErrVoid)
	}
	return s.checkPriority(j.Scheduling.Priority, j)
}

// maxOwnerBytes bounds the recipes and parameter lists of one owner's listed jobs, which every snapshot and backup repeats.
const maxOwnerBytes = 64 << 20

// checkSize returns an error if a job would take its owner beyond maxOwnerBytes.
func (s *State) checkSize(j *Job) error {
	size := len(j.Info.Spec) + len(j.Info.Params)
	for _, other := range s.Jobs {
		if other.Owner == j.Owner && other.ID != j.ID {
			size += len(other.Info.Spec) + len(other.Info.Params)
		}
	}

	if size > maxOwnerBytes {
		return fmt.Errorf("the jobs of %s would take more than %d MiB of the ledger; remove some that have ended: %w",
			j.Owner, maxOwnerBytes>>20, ErrVoid)
	}
	return nil
}

// checkPriority returns an error if a job's owner may not give it a priority.
func (s *State) checkPriority(priority int, j *Job) error {
	limit := valueOr(j.Imposed.Priority, s.Limits().Priority)
	if priority > limit {
		return fmt.Errorf("priority %d: expected at most %d; an administrator can raise it with carillon jobs update or jobs limits: %w",
			priority, limit, ErrVoid)
	}
	return nil
}

// checkUpdate returns an error if a job's owner may not make an update.
func (s *State) checkUpdate(u Update, j *Job) error {
	releases := u.Held != nil && !*u.Held
	if releases && j.IsHeldByAdmin() {
		return fmt.Errorf("an administrator has held it, so only an administrator may release it: %w", ErrVoid)
	}
	if u.TimeLimit != nil && j.exceedsTimeLimit(*u.TimeLimit) {
		return fmt.Errorf("an administrator has limited it to %v, so only an administrator may extend it: %w",
			*j.Imposed.TimeLimit, ErrVoid)
	}

	if u.Priority != nil {
		return s.checkPriority(*u.Priority, j)
	}
	if releases { // The priority limit may have been lowered while the job was held.
		return s.checkPriority(j.Scheduling.Priority, j)
	}
	return nil
}

// IsHeldByAdmin reports whether the job's owner may not release it.
func (j *Job) IsHeldByAdmin() bool { return j.Imposed.Held != nil && *j.Imposed.Held }

// exceedsTimeLimit reports whether a time limit is longer than the one that an administrator has imposed.
func (j *Job) exceedsTimeLimit(limit time.Duration) bool {
	return j.hasImposedTimeLimit() && (limit == 0 || limit > *j.Imposed.TimeLimit)
}

func (j *Job) hasImposedTimeLimit() bool {
	return j.Imposed.TimeLimit != nil && *j.Imposed.TimeLimit > 0
}

func (j *Job) isDemoted() bool { return j.Imposed.Priority != nil && *j.Imposed.Priority <= 0 }

// IsRestricted reports whether an administrator has held the job, limited its time or lowered its priority. The
// owner could evade that by submitting the job as a new one.
func (j *Job) IsRestricted() bool {
	return j.IsHeldByAdmin() || j.hasImposedTimeLimit() || j.isDemoted()
}

func (j *Job) update(u Update, byAdmin bool) {
	s := &j.Scheduling
	s.Priority = valueOr(u.Priority, s.Priority)
	s.Held = valueOr(u.Held, s.Held)
	s.TimeLimit = valueOr(u.TimeLimit, s.TimeLimit)

	if byAdmin {
		j.Imposed.Priority = cmp.Or(u.Priority, j.Imposed.Priority)
		j.Imposed.Held = cmp.Or(u.Held, j.Imposed.Held)
		j.Imposed.TimeLimit = cmp.Or(u.TimeLimit, j.Imposed.TimeLimit)
	}
}

// keepImposed applies an administrator's settings to a job that its owner has reopened.
func (j *Job) keepImposed() {
	s := &j.Scheduling
	s.Held = s.Held || j.IsHeldByAdmin()
	if j.isDemoted() {
		s.Priority = min(s.Priority, *j.Imposed.Priority)
	}
	if j.exceedsTimeLimit(s.TimeLimit) {
		s.TimeLimit = *j.Imposed.TimeLimit
	}
}

// revoke refuses the certificates of a name. If the name belongs to a user, it also holds that user's open jobs.
func (s *State) revoke(r Revoke) {
	s.Revoked = append(slices.Clip(s.Revoked), r.Name)

	name, err := pki.ParseName(r.Name)
	isUser := err == nil && slices.Contains(pki.UserRoles, name.Role)
	if !isUser {
		return
	}

	s.Jobs = copyOf(s.Jobs)
	for _, j := range s.OpenJobs() {
		if j.Owner == name.Name {
			held := *j
			held.update(Update{Held: new(true)}, true)
			s.Jobs[j.ID] = &held
		}
	}
}
