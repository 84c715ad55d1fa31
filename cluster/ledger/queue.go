package ledger

import (
	"cmp"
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

// Oldest returns the oldest job that has not ended. If all jobs have ended, it returns the newest job instead. It
// returns nil if there are no jobs.
func (s *State) Oldest() *Job {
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

// State returns the job's state, given whether machines are assigned to it.
func (j *Job) State(hasMachines bool) job.State {
	switch {
	case j.End != nil:
		return j.End.State()
	case j.Stop != nil:
		return job.Stopping
	case len(j.Roster.Members) > 0:
		return job.Running
	case j.Scheduling.Held:
		return job.Held
	case hasMachines:
		return job.Waiting
	}
	return job.Queued
}

// OnlyJobState returns the state of a temporary cluster's job, or "" if it was not submitted yet.
func (s *State) OnlyJobState() job.State {
	j := s.Oldest()
	if j == nil {
		return ""
	}
	return j.State(true)
}

// enqueue moves a new or reopened job to the end of the queue. A job that was already open keeps its place.
// previous is the job before the submission, or nil if the job is new.
func (s *State) enqueue(j *Job, previous *Job) {
	if previous != nil && previous.End == nil {
		return
	}

	rest := slices.DeleteFunc(slices.Clone(s.Order), func(id job.ID) bool { return id == j.ID })
	s.Order = append(rest, j.ID)
}

// OpenJobs returns the jobs that have not ended, oldest first.
func (s *State) OpenJobs() (open []*Job) {
	for _, id := range s.Order {
		if j := s.Jobs[id]; j.End == nil {
			open = append(open, j)
		}
	}
	return open
}

// BySubmission returns the open job with the given submission id, or nil.
func (s *State) BySubmission(submission string) *Job {
	for _, j := range s.Jobs {
		if j.End == nil && j.Submission == submission && submission != "" {
			return j
		}
	}
	return nil
}

// forget deletes a job from the state. It modifies s.Jobs, which the caller must have copied.
func (s *State) forget(id job.ID) {
	delete(s.Jobs, id)
	s.Order = slices.DeleteFunc(slices.Clone(s.Order), func(other job.ID) bool { return other == id })
}

// forgetOldest evicts an ended job if there are more than MaxEndedJobs. It evicts the oldest job of the owner with
// the most ended jobs, so that no owner can push out the jobs of others. The job with the ID justEnded is kept.
func (s *State) forgetOldest(justEnded job.ID) {
	var others []*Job
	counts := map[string]int{}
	for _, id := range s.Order {
		if j := s.Jobs[id]; j.End != nil && id != justEnded {
			others = append(others, j)
			counts[j.Owner]++
		}
	}

	if len(others) >= MaxEndedJobs {
		// MaxFunc returns the first of the jobs whose owner has the most, which is the oldest.
		oldest := slices.MaxFunc(others, func(a, b *Job) int { return cmp.Compare(counts[a.Owner], counts[b.Owner]) })
		s.forget(oldest.ID)
	}
}
