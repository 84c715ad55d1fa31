package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"carillon/cluster/coordinator"
	"carillon/cluster/leader"
	"carillon/cluster/wire"
	"carillon/job"
	"carillon/model"
	"carillon/model/upload"
)

// Submit gives a job to a cluster: it uploads the data and the model to the cluster's store,
// and submits the job to the coordinators. With wait it watches the job to its end and exports
// the result. If ctx ends earlier, the job continues, unless cfg.EndWithCtx is set.
func Submit(ctx context.Context, cfg Config, c *wire.Control, wait bool) (Result, error) {
	r, unlock, err := newSubmission(ctx, cfg, c)
	if err != nil {
		return Result{}, err
	}
	defer unlock()
	defer r.releaseInputs(ctx)
	info := wire.JobInfo{ID: r.Job, Spec: r.Spec.Encode(), Store: r.storeAddr}
	if err := r.prepareData(ctx, &info); err != nil {
		return Result{}, err
	}
	if info.Model, err = r.putModel(ctx); err != nil {
		return Result{}, err
	}
	r.inCluster = true // also if the reply is lost
	if err := r.submit(ctx, c, info); err != nil {
		return Result{}, err
	}
	if !wait {
		return Result{Job: r.Job, Identity: info.Identity, OutputDir: r.dir}, nil
	}
	w, err := r.watch(ctx, c)
	r.inCluster = !w.jobEnded()
	if err != nil {
		return Result{}, err
	}
	return r.result(ctx, w, info)
}

// newSubmission checks a job and opens its output directory and the cluster's store.
func newSubmission(ctx context.Context, cfg Config, c *wire.Control) (*run, func(), error) {
	if cfg.Spec.Method == "feature" {
		return nil, nil, errors.New("method feature runs on one machine: use carillon train")
	}
	cluster, err := checkCluster(ctx, c, cfg.Job)
	if err != nil {
		return nil, nil, err
	}
	if cfg.Spec.Store != "" && cfg.Spec.Store != cluster.Store {
		return nil, nil, fmt.Errorf("store is %s, but the cluster's is %s: leave the key out", cfg.Spec.Store, cluster.Store)
	}
	cfg.Spec.Store = cluster.Store
	// The job starts with the nodes that are ready ten seconds after the first min_nodes.
	cfg.Spec.Nodes = max(cfg.Spec.MinNodes, min(cmp.Or(cfg.Spec.MaxNodes, cfg.Spec.Lanes), cfg.Spec.Lanes))
	r, err := newRun(ctx, cfg)
	if err != nil {
		return nil, nil, err
	}
	unlock, err := r.openOutputDir(ctx)
	return r, unlock, err
}

// checkCluster returns the cluster's status. It is an error if the cluster already runs a job
// of that name.
func checkCluster(ctx context.Context, c *wire.Control, id job.ID) (cluster coordinator.ClusterStatus, err error) {
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	if err := coordinator.Request(ctx, c, coordinator.VerbCluster, nil, &cluster); err != nil {
		return cluster, err
	}
	var jobs []leader.JobSummary
	if err := coordinator.Request(ctx, c, coordinator.VerbJobs, nil, &jobs); err != nil {
		return cluster, err
	}
	for _, j := range jobs {
		if j.ID == id && j.Phase != leader.PhaseEnded && j.Phase != leader.PhaseFailed {
			return cluster, fmt.Errorf("job %s already exists (%s): choose another --name, or end that job with carillon cancel %s", id, j.Phase, id)
		}
	}
	return cluster, nil
}

// putModel uploads the base model to the store.
func (r *run) putModel(ctx context.Context) (hash string, err error) {
	names, err := model.Files(r.Spec.BaseModel, model.OptionsOf(r.Spec))
	if err != nil {
		return "", err
	}
	m, err := upload.Read(r.Spec.BaseModel, names)
	if err != nil {
		return "", err
	}
	if err := r.holder.Hold(ctx, m.Keys()...); err != nil {
		return "", err
	}
	return m.Hash(), m.Put(ctx, r.store, func(done, total int64) {
		r.View.Progress("base model to the store, MB", int(done/1e6), int(total/1e6))
	})
}

// ErrStillRunning is in the chain of Submit's error if ctx ends before the job does.
var ErrStillRunning = errors.New("the job is still running")
