package jobs

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"carillon/checkpoint/inputs"
	"carillon/cluster/leader"
	"carillon/job"
	"carillon/objstore/open"
	"carillon/serve/httperr"
)

// clusterTimeout is how long a client's request waits for a cluster to stop a job.
const clusterTimeout = time.Minute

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
	if err := q.Cluster.Forget(ctx, job.ID(id)); err != nil && !errors.Is(err, leader.ErrNoJob) {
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
