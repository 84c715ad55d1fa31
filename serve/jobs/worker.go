package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"carillon"
	"carillon/cluster/leader"
	"carillon/job"
	"carillon/run"
)

// Work trains the queued jobs, the oldest first, until ctx ends. A job on this machine is then saved, and one in a
// cluster continues. It returns an error if a job's record cannot be written.
func (q *Queue) Work(ctx context.Context) (err error) {
	for ctx.Err() == nil && err == nil {
		jobCtx, stop := context.WithCancelCause(ctx)
		if j, ok := q.take(stop); ok {
			r, failed := q.train(jobCtx, j)
			err = q.finish(j.ID, r, failed, jobCtx.Err() != nil)
		} else {
			select {
			case <-q.wake:
			case <-ctx.Done():
			}
		}
		stop(nil)
	}
	return err
}

// take makes the next job the worker's. Its record stays as it is, because after a restart it would be queued anyway.
func (q *Queue) take(stop context.CancelCauseFunc) (_ Job, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	i := slices.IndexFunc(q.jobs, func(j *Job) bool { return j.State == job.Queued })
	if i < 0 {
		return Job{}, false
	}
	q.current, q.stop = q.jobs[i].ID, stop
	q.jobs[i].State = job.Preparing
	return *q.jobs[i], true
}

func (q *Queue) runner() carillon.Runner {
	if q.Cluster == nil {
		return carillon.Local{}
	}
	return carillon.Cluster{Client: q.Cluster, KeepRunning: true}
}

func (q *Queue) train(ctx context.Context, j Job) (*carillon.Run, error) {
	env := q.Env
	env.OnEvent = (&listener{q: q, id: j.ID}).onEvent
	if err := q.stopInCluster(ctx, j.ID, "the server takes it over again"); err != nil {
		return nil, err
	}
	p, err := q.plan(ctx, env, j)
	if err == nil {
		err = q.begin(j.ID, p)
	}
	if err != nil {
		return nil, err
	}
	p.Announce(env)
	r, err := carillon.Train(ctx, env, p, carillon.TrainOptions{Runner: q.runner()})
	if err == nil && r.Scores != nil {
		env.Note(r.Scores.Main().String())
		if doubt := r.Scores.Main().Doubt(); doubt != "" {
			env.Emit(run.Warning{Text: doubt})
		}
	}
	if cause := context.Cause(ctx); errors.Is(cause, errAsked) {
		stopping, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
		defer cancel()
		if err := q.stopInCluster(stopping, j.ID, cause.Error()); err != nil {
			env.Emit(run.Warning{Text: "the job may still be running in the cluster: " + err.Error()})
		}
	}
	return r, err
}

// errAsked is the cause with which Change ends a job.
var errAsked = errors.New("requested by a client")

// stopInCluster stops a job if the cluster runs it or has it in its queue, and waits until its last step is saved.
func (q *Queue) stopInCluster(ctx context.Context, id, reason string) error {
	for tick := time.Tick(time.Second); q.Cluster != nil && ctx.Err() == nil; <-tick {
		all, err := q.Cluster.Jobs(ctx)
		if err != nil { // the cluster is electing a leader, or cannot be reached
			q.setLive(id, func(l *Live) { l.Activity = "waiting for the cluster: " + err.Error() })
			continue
		}
		if !slices.ContainsFunc(all, func(s leader.JobSummary) bool { return s.ID == job.ID(id) && !s.State.HasEnded() }) {
			return nil
		}
		_ = q.Cluster.Stop(ctx, leader.StopRequest{Job: job.ID(id), Reason: reason}) // it is repeated
	}
	return ctx.Err()
}

// plan plans a job, or resumes it.
func (q *Queue) plan(ctx context.Context, env carillon.Env, j Job) (*carillon.Plan, error) {
	recipe, err := parseRecipe(j.ID, j.Recipe)
	if err != nil {
		return nil, err
	}
	if j.Chosen != nil {
		if p, err := carillon.Resume(ctx, env, recipe, q.runner()); !errors.Is(err, carillon.ErrNoRun) {
			return p, err
		}
	} else if recipe, err = q.firstRecipe(ctx, j, recipe); err != nil {
		return nil, err
	}
	return carillon.NewPlan(ctx, env, recipe)
}

// firstRecipe checks that a new job's data can be read within the memory limit, and applies its multiplier.
func (q *Queue) firstRecipe(ctx context.Context, j Job, recipe carillon.Recipe) (carillon.Recipe, error) {
	q.setLive(j.ID, func(l *Live) { l.Activity = "checking the data" })
	_, err := carillon.PreviewInChild(ctx, q.Env, recipe, 1, q.PlanMemory)
	by := cmp.Or(j.Asked().Multiplier, 1)
	if err != nil || by == 1 {
		return recipe, err
	}
	unscaled, err := carillon.NewPlan(ctx, q.Env, recipe)
	if err != nil {
		return recipe, err
	}
	return multiplied(unscaled, by)
}

// begin records a job's plan.
func (q *Queue) begin(id string, p *carillon.Plan) (err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	j, _ := q.find(id) // the worker's job exists
	next := *j
	if next.State != job.Preparing {
		return carillon.ErrStopped
	}
	multiplier := cmp.Or(j.Asked().Multiplier, 1)
	if multiplier != 1 && j.Chosen == nil {
		if next.Recipe, err = json.Marshal(p.Recipe); err != nil {
			return err
		}
	}
	next.State = job.Running
	next.Chosen = &Hyperparameters{Auto(p.Spec.NumEpochs), Auto(p.Spec.Lanes * p.Spec.MicroBatchSize), multiplier}
	return q.save(j, next, "the job is running")
}

// finish records how the worker's job has ended. If it was interrupted, its state says what follows.
func (q *Queue) finish(id string, r *carillon.Run, failure error, interrupted bool) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	j, _ := q.find(id)
	q.current, j.Live = "", Live{}
	next := *j
	next.Finished = time.Now()
	switch {
	case j.State == job.Cancelled, interrupted:
		return nil
	case r == nil || r.Export == "":
		_, next.BadInput = errors.AsType[*carillon.InputError](failure)
		if errors.Is(failure, carillon.ErrStopped) { // with carillon cancel, or because all machines have left
			next.State, next.Finished = job.Stopped, time.Time{}
			return q.save(j, next, "the job was stopped, and can be resumed")
		}
		next.State, next.Error = job.Failed, q.WithoutPaths(failure.Error())
		return q.save(j, next, "the job has failed: "+next.Error)
	case failure != nil:
		q.addEvent(id, Event{Level: "warn", Message: failure.Error()})
	}
	curve, _ := r.Curve() // without it the tokens are not counted
	for _, m := range curve {
		next.Tokens += m.Tokens
	}
	next.State, next.AdapterSHA256 = job.Finished, r.AdapterSHA256
	q.offer(next)
	return q.save(j, next, "the job has finished: its model is "+next.ModelID())
}
