package trial

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"carillon"
	"carillon/job"
	"carillon/run"
)

// maxAhead limits how many jobs a series submits in advance, so that it does not fill the cluster's job queue.
const maxAhead = 100

// queuedJob is a job that Queue has registered: one fold of one trial.
type queuedJob struct {
	trial    Trial
	fold     int
	tried    bool   // an attempt to submit the job was made, and is not repeated
	id       job.ID // the job's name; "" if it was never sent to the cluster
	accepted bool   // the cluster has accepted the job
}

// Queue registers the trials that the caller will pass to Run next, in that order. Run then submits their jobs in
// advance, so that a cluster can train them in parallel. Without a cluster, Queue does nothing. The caller must
// call the returned function, which stops any jobs that are still queued or running.
func (s *Series) Queue(ctx context.Context, trials ...Trial) (stop func()) {
	if _, inCluster := s.Runner.(carillon.Cluster); !inCluster {
		return func() {}
	}

	for _, t := range trials {
		for fold := s.firstFold(); fold <= s.Folds; fold++ {
			s.queue = append(s.queue, &queuedJob{trial: t, fold: fold})
		}
	}
	return func() { s.drop(ctx, len(s.queue)) }
}

// submitFrom finds the job of plan p in s.queue, and submits that job and the following ones. It reports whether
// the cluster has accepted p's job. If the job is not in s.queue, it does nothing and returns false.
func (s *Series) submitFrom(ctx context.Context, p *carillon.Plan) bool {
	i := slices.IndexFunc(s.queue, func(j *queuedJob) bool { return s.Path(FoldDir(j.trial.Name, j.fold)) == p.Spec.OutputDir })
	if i < 0 {
		return false
	}

	// Trials are run in the order of the queue, so the jobs before p's job are no longer needed. They have either
	// ended, or were skipped because another job of their trial has failed.
	s.drop(ctx, i)

	for _, j := range s.queue[:min(len(s.queue), maxAhead)] {
		if !j.tried && ctx.Err() == nil {
			s.submit(ctx, j)
		}
	}
	return s.queue[0].accepted
}

// submit sends a job to the cluster without waiting for its result. It ignores errors, because Run tries the job
// again when its turn comes. Errors are thus reported in the same order as without a cluster.
func (s *Series) submit(ctx context.Context, j *queuedJob) {
	j.tried = true
	p, err := s.planOf(ctx, j.trial, j.fold)
	if err != nil {
		return
	}
	if p.Spec.IsFitted() {
		// This method only fits a linear model, which is always done on this machine instead of in the cluster.
		return
	}

	earlier := resumeIfBegun(p)
	if isScored(earlier) {
		return
	}

	c := s.cluster()
	c.NoWait = true
	j.id = p.Recipe.Name
	_, err = carillon.Train(ctx, s.env, p, carillon.TrainOptions{Runner: c, PauseAfter: pauseOf(p, j.trial.Until)})

	// The job may already exist if an earlier process submitted it and was then killed.
	j.accepted = err == nil || errors.Is(err, carillon.ErrJobExists)
}

// cluster returns s.Runner, which must be a carillon.Cluster, configured for trials. The cluster enforces the time
// limit itself, so that the time that a job waits for machines does not count.
func (s *Series) cluster() carillon.Cluster {
	c := s.Runner.(carillon.Cluster)
	c.UniqueName = true
	c.KeepRunning = false
	c.Scheduling.TimeLimit = cmp.Or(s.TimeLimit, c.Scheduling.TimeLimit)
	return c
}

// drop removes the first n jobs from the queue and stops them, even if ctx is cancelled.
func (s *Series) drop(ctx context.Context, n int) {
	var ids []job.ID
	for _, j := range s.queue[:n] {
		ids = append(ids, j.id)
	}
	s.queue = s.queue[n:]

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	if err := s.cluster().Client.StopAll(ctx, "its series of trials does not wait for it", ids...); err != nil {
		s.user.Emit(run.Warning{Text: fmt.Sprintf("trials may still be running in the cluster (%v); carillon jobs list shows them", err)})
	}
}
