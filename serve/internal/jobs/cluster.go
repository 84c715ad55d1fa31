package jobs

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"carillon"

	"carillon/checkpoint/inputs"
	"carillon/cluster/api"
	"carillon/cluster/client"
	"carillon/job"
	"carillon/objstore/open"
	"carillon/run"
	"carillon/serve/internal/httperr"
)

// stage is what the server does next for a job. A job in the cluster has no process here, so any number of them can wait or run.
type stage string

const (
	submitting stage = ""          // a process tokenizes and uploads
	following  stage = "following" // the cluster has it
	scoring    stage = "scoring"   // a process fetches and evaluates the result
	local      stage = "local"     // a process does everything
)

func (s stage) hasResult() bool { return s == scoring || s == local }

func (q *Queue) stageOf(j *Job) stage {
	if q.Cluster == nil || j.Fitted {
		return local
	}
	return j.Stage
}

// hasRoom reports whether a stage can begin: one process submits, and one loads a model. q.mu is held.
func (q *Queue) hasRoom(s stage) bool {
	return s == following || !slices.ContainsFunc(q.jobs, func(j *Job) bool {
		return j.attempt != nil && j.attempt.stage != following && j.attempt.stage.hasResult() == s.hasResult()
	})
}

// follow records a job's events and states until it has ended in the cluster.
func (q *Queue) follow(ctx context.Context, id string) error {
	r, err := carillon.OpenRun(q.RunDir(id))
	if err != nil {
		return err
	}
	l := &listener{q: q, id: id}
	env := carillon.Env{OnEvent: func(e run.Event) {
		l.onEvent(e)
		q.mu.Lock()
		defer q.mu.Unlock()
		j, _ := q.find(id)
		if s, ok := e.(run.Status); ok && ctx.Err() == nil && !s.State.HasEnded() {
			j.State = s.State
		}
	}}
	return carillon.Cluster{Client: q.Cluster}.Follow(ctx, env, r)
}

// clusterTimeout is how long a client's request waits for a cluster to stop a job.
const clusterTimeout = time.Minute

// stopInCluster stops a job if the cluster runs it or has it in its queue, and waits until its last step is saved.
func (q *Queue) stopInCluster(ctx context.Context, id, reason string) error {
	if q.Cluster == nil {
		return nil
	}
	return q.clientFor(id).StopAll(ctx, reason, job.ID(id))
}

// clientFor returns a client in the name of the key that has last changed a job.
func (q *Queue) clientFor(id string) *client.Client {
	j, _ := q.Job(id) // without it, the server acts in its own name
	return q.Cluster.For(cmp.Or(j.changedBy, j.Key))
}

// stopOrWarn is stopInCluster for a job that a client has stopped, whether ctx has ended or not.
func (q *Queue) stopOrWarn(ctx context.Context, id string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), clusterTimeout)
	defer cancel()
	if err := q.stopInCluster(ctx, id, errAsked.Error()); err != nil {
		(&listener{q: q, id: id}).add(Event{Level: "warn", Message: "the job may still be running in the cluster: " + err.Error()})
	}
}

// removeFromCluster stops a job, and removes it from the cluster's list and from its store.
func (q *Queue) removeFromCluster(ctx context.Context, id string) error {
	if q.Cluster == nil {
		return nil
	}
	stopping, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	if err := q.stopInCluster(stopping, id, "it is being deleted"); err != nil {
		return httperr.New(http.StatusServiceUnavailable, "cluster_unavailable", "the cluster has not stopped job %s; try again later", id)
	}
	if err := q.clientFor(id).Forget(ctx, job.ID(id)); err != nil && !errors.Is(err, api.ErrNoJob) {
		return err
	}
	cluster, err := q.Cluster.Cluster(ctx)
	if err != nil {
		return err
	}
	store, err := open.Interactive(ctx, cluster.Store)
	if err != nil {
		return err
	}
	return inputs.RemoveJob(ctx, store, job.ID(id))
}
