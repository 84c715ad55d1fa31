package launch

import (
	"cmp"
	"context"
	"runtime/debug"

	"carillon/internal/safetensors"
	"carillon/launch/finish"
)

// trained describes the job for its export and evaluation.
func (t *training) trained() finish.Job {
	_, isLocal := t.runner().(Local)

	return finish.Job{
		Env:    t.env,
		Run:    t.run,
		Spec:   t.spec,
		Base:   t.plan.Base,
		Metric: t.plan.Metric(),
		Store:  t.store,

		TotalSteps:    t.spec.TotalSteps(t.data.train),
		TrainedHere:   isLocal,
		HasValidation: t.data.validation > 0,
		MissingBytes:  safetensors.MissingBytes(cmp.Or(t.uploadedFrom, t.spec.BaseModel)),
		Files:         t.evalFiles,
		Examples:      t.examples,

		Answers:         t.Answers,
		NoBaselines:     t.NoBaselines,
		NoDiagnostics:   t.NoDiagnostics,
		SavePredictions: t.SavePredictions,
		OnResult:        t.OnResult,
	}
}

// evaluate scores the exported model, and writes the report.
func (t *training) evaluate(ctx context.Context) error {
	// A run's time limit does not apply to its evaluation.
	if t.ExportAtDeadline {
		ctx = context.WithoutCancel(ctx)
	}

	if t.data.validation == 0 {
		_ = t.readSource(ctx) // This only describes the data in run.json, so a failure is harmless.
	}

	t.run.State = t.stateWithResult()
	return t.trained().Evaluate(ctx)
}

// examples returns the examples for evaluating the job, and caches them. A resumed job may not have read its data
// files yet, and then does so at the first call.
func (t *training) examples(ctx context.Context) (*finish.Examples, error) {
	if t.kept != nil || t.keptErr != nil {
		return t.kept, t.keptErr
	}

	err := t.readSource(ctx)
	if err == nil {
		t.kept, err = finish.KeepExamples(ctx, t.env, t.plan, t.spec, t.evalFiles)
	}
	if ctx.Err() == nil {
		t.keptErr = err
	}
	return t.kept, err
}

// freeData frees the plan's records and tokens, except for the kept examples, and returns their memory to the system.
func (t *training) freeData(ctx context.Context) error {
	if _, err := t.examples(ctx); err != nil {
		return err
	}

	t.plan.FreeData()
	debug.FreeOSMemory()
	return nil
}
