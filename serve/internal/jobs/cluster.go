package jobs

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"carillon/checkpoint/inputs"
	"carillon/cluster/api"
	"carillon/cluster/client"
	"carillon/job"
	"carillon/objstore/open"
	"carillon/serve/internal/httperr"
)

// clusterTimeout is how long a client's request waits for a cluster to stop a job.
const clusterTimeout = time.Minute

// stopInCluster stops a job if the cluster runs it or has it in its queue, and waits until its last step is saved.
func (q *Queue) stopInCluster(ctx context.Context, id, reason string) error {
	if q.config.Cluster == nil {
		return nil
	}
	return q.clientFor(id).StopAll(ctx, reason, job.ID(id))
}

// clientFor returns a cluster client that acts on behalf of the API key that last changed a job. If no key has changed
// it, the client acts for the key that created it.
func (q *Queue) clientFor(id string) *client.Client {
	// If the job is gone, the server acts in its own name.
	j, _ := q.Get(id)
	return q.config.Cluster.For(cmp.Or(j.changedBy, j.Key))
}

// stopOrWarn stops a job in the cluster, even if ctx has ended. A failure becomes a warning in the job's events.
func (q *Queue) stopOrWarn(ctx context.Context, id string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), clusterTimeout)
	defer cancel()

	if err := q.stopInCluster(ctx, id, errAsked.Error()); err != nil {
		newListener(q, id).add(Event{Level: "warn", Message: "the job may still be running in the cluster: " + err.Error()})
	}
}

// removeFromCluster stops a job, and removes it from the cluster's list and from its store.
func (q *Queue) removeFromCluster(ctx context.Context, id string) error {
	if q.config.Cluster == nil {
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

	cluster, err := q.config.Cluster.Cluster(ctx)
	if err != nil {
		return err
	}
	store, err := open.Interactive(ctx, cluster.Store)
	if err != nil {
		return err
	}
	return inputs.RemoveJob(ctx, store, job.ID(id))
}
