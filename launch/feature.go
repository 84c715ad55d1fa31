package launch

import (
	"context"
	"fmt"
	"time"

	"carillon/job"
	"carillon/model/backend"
	"carillon/model/feature"
	"carillon/objstore/open"
	"carillon/run"
	"carillon/shard"
)

// fit fits a classifier of method feature, in this process. The store only caches the base model's vectors.
func (l Local) fit(ctx context.Context, t *training) error {
	if err := l.checkFit(ctx, t); err != nil {
		return job.BadInput(err)
	}
	be, err := backend.Open(ctx, t.env.BackendOptions(t.spec.CPUThreads))
	if err != nil {
		return err
	}
	defer be.Close()
	t.run.Origin.Backend = be.Choice().Platform()
	t.env.Note("backend: " + be.Why())
	if t.spec.Nodes > 1 {
		t.env.Note(fmt.Sprintf("nodes: %d has no effect: method %s runs in this process", t.spec.Nodes, t.spec.Method))
	}
	if err := t.lockDir(); err != nil {
		return err
	}
	if err := t.begin(ctx); err != nil {
		return err
	}
	return t.fitFeature(ctx, be)
}

// checkFit refuses what is known to be wrong before anything is written.
func (l Local) checkFit(ctx context.Context, t *training) error {
	corpus, err := t.plan.Corpus(ctx, t.env)
	if err == nil { // the same examples may be fitted again with other settings, from the cache
		err = t.checkDir(func(r *run.Run) bool {
			return r.Method == t.spec.Method && r.ExamplesSHA256 == fmt.Sprintf("%x", corpus.Hash())
		})
	}
	switch {
	case err != nil:
		return err
	case len(l.Drills) > 0:
		return fmt.Errorf("method %s has no nodes that a drill could kill", t.spec.Method)
	case !open.IsLocal(t.spec.Store):
		return fmt.Errorf("store: %s; method %s caches its results in a folder: name a folder, or omit the key",
			t.spec.Store, t.spec.Method)
	}
	return nil
}

func (t *training) fitFeature(ctx context.Context, be *backend.Backend) error {
	set, err := shard.Open(t.run.Path(run.DataFile))
	if err != nil {
		return err
	}
	defer set.Close()
	r, export := t.run, run.ExportDir(t.spec)
	fit, err := feature.Train(ctx, be, feature.Job{
		Spec: t.spec, Base: t.plan.Base, Data: set, Cache: run.FeatureCache(t.spec), Out: r.Path(export), Progress: t.env.Progress,
	})
	if err != nil {
		return err
	}
	if fit.Speed == 0 {
		t.env.Note("the vectors of the base model were in the cache")
	}
	t.env.Note(fit.Summary)
	r.SetExport(export)
	r.Parameters += fit.Trainable - r.Trainable // the classifier is not part of the model
	fit.Loss = t.spec.TargetScale.Loss(fit.Loss)
	r.AdapterSHA256, r.Trainable, r.Loss, r.TokensPerSecond = fit.SHA256, fit.Trainable, &fit.Loss, fit.Speed
	r.Seconds = time.Since(t.began).Seconds()
	return nil
}
