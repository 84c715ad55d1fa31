package ledger

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"carillon/cluster/pki"
)

// This file enforces the limits that administrators set for users and their jobs
// (cluster/PROTOCOL.md#an-administrator-binds-the-user).

// Limits apply to everybody but administrators.
type Limits struct {
	Priority int `json:"priority"`  // the highest priority that a user may give a job
	OpenJobs int `json:"open_jobs"` // the maximum number of running or waiting jobs per owner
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

// checkAdmission returns an error if the new or reopened job j may not enter the queue.
func (s *State) checkAdmission(e Entry, j *Job) error {
	open := s.OpenJobs()
	ownerJobs := 0
	for _, other := range open {
		if other.Owner == j.Owner {
			ownerJobs++
		}
	}

	switch {
	case len(open) >= MaxOpenJobs:
		return fmt.Errorf("the queue is full (%d jobs); submit again when one has ended: %w", MaxOpenJobs, ErrVoid)
	case e.Admin:
		return nil
	case slices.Contains(s.Revoked, pki.Name{Role: pki.User, Name: j.Owner}.String()):
		// A revoked user can no longer connect, but `carillon serve` submits jobs for its users under its own
		// certificate. TLS accepts that certificate, so the owner must be checked here.
		return fmt.Errorf("its owner, %s, is revoked: %w", j.Owner, ErrVoid)
	case ownerJobs >= s.Limits().OpenJobs:
		return fmt.Errorf("%s has %d open jobs, and the limit for an owner is %d; submit again when one has ended: %w",
			j.Owner, ownerJobs, s.Limits().OpenJobs, ErrVoid)
	case ownerJobs >= fewJobs && len(open) >= MaxOpenJobs-reservedJobs:
		return fmt.Errorf("the queue is nearly full, and its last %d places are for owners with fewer than %d open jobs: %w",
			reservedJobs, fewJobs, ErrVoid)
	}
	return s.checkPriority(j.Scheduling.Priority, j)
}

// maxOwnerBytes limits the total size of the recipes and parameter lists of one owner's jobs. They are part of
// the State, and so enlarge every snapshot and backup.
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

// checkPriority returns an error if priority is higher than the job's owner is allowed to set.
func (s *State) checkPriority(priority int, j *Job) error {
	limit := valueOr(j.Imposed.Priority, s.Limits().Priority)
	if priority > limit {
		return fmt.Errorf("priority %d: expected at most %d; an administrator can raise it with carillon jobs update or jobs limits: %w",
			priority, limit, ErrVoid)
	}
	return nil
}

// checkUpdate returns an error if only an administrator is allowed to make the update u.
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

// IsHeldByAdmin reports whether an administrator has put the job on hold. Its owner cannot release such a hold.
func (j *Job) IsHeldByAdmin() bool { return j.Imposed.Held != nil && *j.Imposed.Held }

// exceedsTimeLimit reports whether limit is longer than the time limit that an administrator has imposed. A limit
// of 0 means unlimited.
func (j *Job) exceedsTimeLimit(limit time.Duration) bool {
	return j.hasImposedTimeLimit() && (limit == 0 || limit > *j.Imposed.TimeLimit)
}

func (j *Job) hasImposedTimeLimit() bool {
	return j.Imposed.TimeLimit != nil && *j.Imposed.TimeLimit > 0
}

func (j *Job) isDemoted() bool { return j.Imposed.Priority != nil && *j.Imposed.Priority <= 0 }

// IsRestricted reports whether an administrator has held the job, limited its time or lowered its priority. The
// owner may not remove such a job, because resubmitting it as a new job would evade the restriction.
func (j *Job) IsRestricted() bool {
	return j.IsHeldByAdmin() || j.hasImposedTimeLimit() || j.isDemoted()
}

// update changes the job's scheduling.
func (j *Job) update(u Update) {
	s := &j.Scheduling
	s.Priority = valueOr(u.Priority, s.Priority)
	s.Held = valueOr(u.Held, s.Held)
	s.TimeLimit = valueOr(u.TimeLimit, s.TimeLimit)
}

// impose changes the job's scheduling for an administrator, and records the change so that the owner cannot undo it.
func (j *Job) impose(u Update) {
	j.update(u)

	j.Imposed.Priority = cmp.Or(u.Priority, j.Imposed.Priority)
	j.Imposed.Held = cmp.Or(u.Held, j.Imposed.Held)
	j.Imposed.TimeLimit = cmp.Or(u.TimeLimit, j.Imposed.TimeLimit)
}

// keepImposed reapplies an administrator's hold, lowered priority and time limit to a job that was submitted again.
// The new submission replaces j.Scheduling, which would otherwise lift them.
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

// revoke adds a certificate name to the revocation list. If it is a user's name, revoke also puts that user's open
// jobs on hold.
func (s *State) revoke(r Revoke) {
	s.Revoked = append(slices.Clip(s.Revoked), r.Name)

	name, err := pki.ParseName(r.Name)
	if err != nil {
		return // A join token, named token/ID, owns no jobs.
	}
	if !slices.Contains(pki.UserRoles, name.Role) {
		return
	}

	s.Jobs = copyOf(s.Jobs)
	for _, j := range s.OpenJobs() {
		if j.Owner == name.Name {
			held := *j
			held.impose(Update{Held: new(true)})
			s.Jobs[j.ID] = &held
		}
	}
}
