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

// maxAhead is how many jobs a series has in a cluster at once. It leaves room in the queue for others.
const maxAhead = 100

// queuedJob is one fold of a trial that Queue has announced.
type queuedJob struct {
	trial Trial
	fold  int
	tried bool   // submit has been called
	id    job.ID // the job's name; "" if it was never sent to the cluster
	taken bool   // the cluster has accepted the job
}

// Queue announces the next calls of Run, in order. A cluster then trains those trials in parallel, while this
// machine still tokenizes and scores one at a time. The caller must call end, which stops the remaining jobs.
func (s *Series) Queue(ctx context.Context, trials ...Trial) (end func()) {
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

// submitFrom submits a plan's job, if it is queued, and the jobs after it. It reports whether the cluster has
// accepted the plan's job.
func (s *Series) submitFrom(ctx context.Context, p *carillon.Plan) bool {
	i := slices.IndexFunc(s.queue, func(j *queuedJob) bool { return s.Path(FoldDir(j.trial.Name, j.fold)) == p.Spec.OutputDir })
	if i < 0 {
		return false
	}

	// The earlier jobs have ended, or were skipped because another fold or seed of their trial failed.
	s.drop(ctx, i)

	for _, j := range s.queue[:min(len(s.queue), maxAhead)] {
		if !j.tried && ctx.Err() == nil {
			s.submit(ctx, j)
		}
	}
	return s.queue[0].taken
}

// submit sends a job to the cluster without waiting for it. It ignores errors: Run tries the job again, and so
// reports errors in the same order as on one machine.
func (s *Series) submit(ctx context.Context, j *queuedJob) {
	j.tried = true
	p, err := s.planOf(ctx, j.trial, j.fold)
	if err != nil {
		return
	}
	if p.Spec.IsFitted() || isScored(resumeIfBegun(p)) {
		return
	}

	c := s.cluster()
	c.NoWait = true
	j.id = p.Recipe.Name
	_, err = carillon.Train(ctx, s.env, p, carillon.TrainOptions{Runner: c, PauseAfter: pauseOf(p, j.trial.Until)})

	// The job may already exist if an earlier process submitted it and was then killed.
	j.taken = err == nil || errors.Is(err, carillon.ErrJobExists)
}

// cluster returns the Runner of a series in a cluster. Its time limit does not count the wait in the queue.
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
