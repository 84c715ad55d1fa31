package launch

import (
	"context"

	"carillon/checkpoint/inputs"
	"carillon/cluster/wire"
)

// holdData protects the job's shard and initial adapter from carillon store prune. Call it before
// they are uploaded.
func (r *run) holdData(ctx context.Context, info wire.JobInfo) error {
	r.holder = inputs.Holder{Store: r.store, Job: r.Job, Identity: info.Identity, Steps: info.Steps, Note: r.View.Note}
	return r.holder.Hold(ctx, inputs.DataKeys(info.DataHash, r.Spec)...)
}

// releaseInputs ends the protection of the job's inputs, unless a cluster may still run the job.
func (r *run) releaseInputs(ctx context.Context) {
	if r.inCluster {
		return
	}
	if err := r.holder.Release(context.WithoutCancel(ctx)); err != nil {
		r.View.Note("carillon store prune may keep the inputs of this job: " + err.Error())
	}
}
