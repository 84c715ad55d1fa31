package ledger

import (
	"slices"

	"carillon/job"
)

// The list of jobs has a bound, because each coordinator keeps it in memory, and sends it to users.
const (
	// MaxOpenJobs is how many jobs may run or wait.
	MaxOpenJobs = 500
	// MaxEndedJobs is how many jobs stay in the list after their end. Older ones are forgotten; their
	// checkpoints stay in the store.
	MaxEndedJobs = 500
)

// Current returns the job that is being worked on: the first in Order that has not
// ended. If all have ended, it is the last one; without jobs it is nil.
func (s *State) Current() *Job {
	for _, id := range s.Order {
		if s.Jobs[id].End == nil {
			return s.Jobs[id]
		}
	}
	if n := len(s.Order); n > 0 {
		return s.Jobs[s.Order[n-1]]
	}
	return nil
}

// State returns the job's state, given the job that is being worked on.
func (j *Job) State(current *Job) job.State {
	switch {
	case j.End != nil:
		return j.End.State()
	case j.ID != current.ID:
		return job.Queued
	case j.Stop != nil:
		return job.Stopping
	case len(j.Roster.Members) > 0:
		return job.Running
	}
	return job.Waiting
}

// HasQueue reports whether jobs wait for the current one to end.
func (s *State) HasQueue() bool { return s.openJobs() > 1 }

// enqueue moves a new or reopened job to the end of the queue.
func (s *State) enqueue(j *Job, before *Job) {
	if before != nil && before.End == nil {
		return
	}
	rest := slices.DeleteFunc(slices.Clone(s.Order), func(id job.ID) bool { return id == j.ID })
	s.Order = append(rest, j.ID)
}

// openJobs returns how many jobs have not ended.
func (s *State) openJobs() (n int) {
	for _, j := range s.Jobs {
		if j.End == nil {
			n++
		}
	}
	return n
}

// forget takes a job off the list. s.Jobs is a map that nobody else sees yet.
func (s *State) forget(id job.ID) {
	delete(s.Jobs, id)
	s.Order = slices.DeleteFunc(slices.Clone(s.Order), func(other job.ID) bool { return other == id })
}

// forgetOldest takes the first ended jobs beyond MaxEndedJobs off the list, but not the one that
// has just ended.
func (s *State) forgetOldest(justEnded job.ID) {
	excess := len(s.Jobs) - s.openJobs() - MaxEndedJobs
	for _, id := range s.Order {
		if excess > 0 && id != justEnded && s.Jobs[id].End != nil {
			s.forget(id)
			excess--
		}
	}
}
