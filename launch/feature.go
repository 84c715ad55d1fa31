package launch

import (
	"context"
	"fmt"
	"time"

	"carillon/backend"
	"carillon/job"
	"carillon/model"
	"carillon/model/feature"
	"carillon/model/feature/linear"
	"carillon/objstore/open"
	"carillon/plan"
	"carillon/plan/memory"
	"carillon/run"
	"carillon/shard"
)

// fit runs a job with "method: feature" in this process: it fits a linear model to the frozen base model's embeddings.
// There are no checkpoints, so the store only caches the embeddings.
func (l Local) fit(ctx context.Context, t *training) error {
	if err := l.checkFit(ctx, t); err != nil {
		return job.BadInput(err)
	}

	be, err := backend.Open(ctx, t.env.TrainingOptions(t.spec.CPUThreads))
	if err != nil {
		return err
	}
	defer be.Close()

	t.run.Origin.Backend = be.Choice().Platform()
	t.recordXLAFlags(be.Choice().XLAFlags())
	noteBackend(t.env, be.Choice())
	if t.spec.Nodes > 1 {
		t.env.Note(fmt.Sprintf("nodes: %d has no effect: method %s runs in this process", t.spec.Nodes, t.spec.Method))
	}

	if err := t.lockDir(); err != nil {
		return err
	}
	if err := t.begin(ctx); err != nil {
		return err
	}

	t.startReporting(ctx)
	return t.fitFeature(ctx, be)
}

// checkFit rejects an invalid job before anything is written.
func (l Local) checkFit(ctx context.Context, t *training) error {
	hashes, err := t.plan.DataHashes(ctx, t.env)
	if err != nil {
		return err
	}

	// An output directory that already holds a model is normally refused. Allow it if that model was fitted to the same
	// examples, so that fitting again with other settings can reuse the embeddings cached there.
	sameExamples := func(r *run.Run) bool {
		return r.Method == t.spec.Method && r.ExamplesSHA256 == hashes.Examples
	}
	if err := t.claimDir(sameExamples); err != nil {
		return err
	}

	switch {
	case len(l.Drills) > 0:
		return fmt.Errorf("method %s has no nodes that a drill could kill", t.spec.Method)
	case !open.IsLocal(t.spec.Store):
		return fmt.Errorf("store: %s; method %s caches its results in a directory: name a directory, or omit the key",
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

	r := t.run
	export := run.ExportDir(t.spec)
	fit, err := feature.Train(ctx, be, feature.Job{
		Settings: model.SettingsOf(t.spec),
		Base:     t.plan.Base,
		Data:     set,
		Cache:    run.FeatureCache(t.spec),
		Out:      r.Path(export),
		Progress: t.env.Progress,
	})
	if err != nil {
		return err
	}

	if fit.Speed == 0 {
		t.env.Note("the vectors of the base model were in the cache")
	}
	t.env.Note(fit.Summary)

	r.SetExport(export)
	r.Parameters += fit.Trainable - r.Trainable // The plan's count does not include the fitted classifier.
	fit.Loss = t.spec.TargetScale.Loss(fit.Loss)
	r.AdapterSHA256 = fit.SHA256
	r.Trainable = fit.Trainable
	r.Loss = &fit.Loss
	r.TokensPerSecond = fit.Speed
	r.Seconds = time.Since(t.startTime).Seconds()
	return nil
}

// predictFit predicts the memory that Local.fit needs. It never rejects a job as too large, because the embeddings
// are in a memory-mapped file.
func predictFit(ctx context.Context, env run.Env, p *plan.Plan) (memory.Prediction, error) {
	if !p.HasData() {
		return memory.Prediction{}, job.BadInput(
			fmt.Errorf("the store has the checkpoints of another job; method %s has none", p.Spec.Method))
	}

	choice, err := backend.Choose(ctx, env.TrainingOptions(p.Spec.CPUThreads))
	if err != nil {
		return memory.Prediction{}, err
	}
	noteBackend(env, choice)

	j := memory.NewPlan(p.Spec, p.Base)
	j.Kind = choice.Kind
	encoder := feature.Encoder{Config: p.Base.Config, Pooling: feature.PoolingOf(j.Settings), Backend: j.Kind}
	numbers := encoder.Numbers(p.Report().Train, int(p.Report().Tokens))
	rows := encoder.BatchRows(p.Spec.SequenceLen)
	length := p.Spec.SequenceLen

	// Only one block's activations are held at a time: about twelve hidden states for each token, and the token's
	// attention scores before and after the softmax.
	activations := 4 * int64(rows*length) * int64(12*p.Base.Width+2*p.Base.Heads*length)

	items := memory.Node{
		{Name: "program", Host: j.ProgramBytes()},
		{Name: "frozen base weights", Device: p.Base.Memory.Frozen},
		{Name: fmt.Sprintf("activations of %d x %d tokens", rows, length), Device: activations},
		{Name: "vectors of the training set", Host: 4 * int64(numbers)},
		{Name: "their copy for the linear model", Host: linear.CopyBytes(numbers/p.Base.Width, p.Base.Width)},
	}

	return memory.Prediction{
		Nodes:          1,
		NodesLeft:      1,
		Node:           items,
		Lost:           items,
		SeparateDevice: backend.IsDevice(j.Kind),
		Reading:        p.ReadingBytes,
	}, nil
}
