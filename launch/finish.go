package launch

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"carillon/eval"
	"carillon/metrics"
	"carillon/run"
	"carillon/run/report"
)

// finish evaluates a result, judges it, and writes its report. The result is recorded first, for this may take long.
func (t *training) finish(ctx context.Context) error {
	r := t.run
	r.State, r.Ended = t.stateWithResult(), time.Now()
	curve, err := r.Curve()
	if err = errors.Join(err, r.Save()); err != nil {
		return err
	}
	if err := t.evaluate(t.evalContext(ctx)); err != nil {
		r.NotEvaluated = err.Error()
	}
	if err := t.ensureReference(t.evalContext(ctx)); err != nil {
		return fmt.Errorf("the result is in %s, but its hashes cannot be written: %w", r.Export, err)
	}
	r.Warnings = append(r.Warnings, t.newHealth().Of(curve, t.spec.TotalSteps(t.data.train))...)
	r.Advice = report.Training{Record: r.Record, Spec: t.spec, Width: t.plan.Base.Width, Curve: curve}.Advise()
	if err := report.Write(r, curve); err != nil {
		return fmt.Errorf("the result is in %s, but its report cannot be written: %w", r.Export, err)
	}
	r.Files.Report = report.PageFile
	return nil
}

func (t *training) newHealth() run.Health { return run.Health{Weighted: t.spec.ClassWeights != nil} }

// evalContext returns the context of the evaluation: a run's time limit does not end that.
func (t *training) evalContext(ctx context.Context) context.Context {
	if t.ExportAtDeadline {
		return context.WithoutCancel(ctx)
	}
	return ctx
}

// evaluate evaluates the export on the validation examples, if there are any, and measures what it has forgotten.
func (t *training) evaluate(ctx context.Context) error {
	if t.data.validation == 0 {
		_ = t.readSource(ctx) // without it, the record only lacks the counts of examples
		t.watchAlone(ctx)
		return nil
	}
	if err := t.checkRoom(1); err != nil {
		return err
	}
	t.env.Progress("evaluating the result", 0, 0)
	d, err := t.validation(ctx)
	if err != nil {
		return err
	}
	m, err := eval.Open(ctx, t.env, t.run.Export)
	if err != nil {
		return err
	}
	defer m.Close()
	t.probe(ctx, m)
	if err := t.score(ctx, m, d); err != nil {
		return err
	}
	t.warnUnwatched(t.watchForgetting(ctx, m))
	return nil
}

// checkRoom returns an error if this machine cannot hold so many copies of the model.
func (t *training) checkRoom(copies int64) error {
	return checkFits(copies * t.plan.Base.TotalBytes)
}

func (t *training) validation(ctx context.Context) (*eval.Data, error) {
	if err := t.readSource(ctx); err != nil {
		return nil, err
	}
	corpus, err := t.plan.Corpus(ctx, t.env)
	if err != nil {
		return nil, err
	}
	return eval.Validation(corpus, t.spec)
}

// readSource reads the data of a resumed job, which has trained on the store's copy. It must give the same tokens.
func (t *training) readSource(ctx context.Context) error {
	if t.run.Examples != nil {
		return nil
	}
	path := t.run.Path(run.DataFile + ".new")
	defer os.Remove(path)
	now, err := t.writeShard(ctx, path)
	if err != nil {
		return err
	}
	if now.hash != t.data.hash {
		return fmt.Errorf("the data has changed since the job began (hash %.12s, was %.12s)", now.hash, t.data.hash)
	}
	t.describeData(ctx)
	return nil
}

// The numbers of examples that a run's record shows.
const (
	keptMistakes = 10
	keptSamples  = 20
)

func (t *training) evalOptions() eval.Options {
	switch {
	case t.plan.Metric().OfAnswers:
		return eval.Options{}.For(t.plan.Metric(), t.Answers)
	case t.OnResult != nil:
		return eval.Options{}
	case t.Answers == 0: // a glance: too few and too short to be scored
		return eval.Options{Answers: 3, MaxNewTokens: min(64, t.spec.Input.AnswerLength)}
	}
	return eval.Options{Answers: t.Answers}
}

func (t *training) score(ctx context.Context, m *eval.Model, d *eval.Data) error {
	result, err := m.EvaluateData(ctx, d, t.evalOptions())
	if err != nil {
		return err
	}
	r := t.run
	r.Scores, r.Mistakes, r.Samples = t.scoresOf(result), result.Mistakes(keptMistakes), result.Samples(keptSamples)
	r.ValidationLoss = new(t.spec.TargetScale.Loss(r.Scores.Values[metrics.Loss]))
	switch {
	case t.OnResult != nil:
		return t.OnResult(m, result)
	case m.Task.HasHead() || t.spec.ReinitWeights: // it has not started from a model for its task
		return nil
	}
	if err := t.scoreBase(ctx, m, d); err != nil {
		t.keepWarning("the base model is not evaluated: " + err.Error())
	}
	return nil
}

func (t *training) scoreBase(ctx context.Context, m *eval.Model, d *eval.Data) error {
	base, err := m.Base(ctx)
	if err != nil {
		return err
	}
	result, err := base.EvaluateData(ctx, d, t.evalOptions())
	if err != nil {
		return err
	}
	t.run.BaseScores = t.scoresOf(result)
	for i, s := range result.Samples(len(t.run.Samples)) {
		t.run.Samples[i].Base = s.Output
	}
	return nil
}

// scoresOf returns a result's scores, without those of a glance.
func (t *training) scoresOf(result *eval.Result) *metrics.Scores {
	scored := *result
	scored.Outcomes = slices.Clone(result.Outcomes)
	for i := range scored.Outcomes {
		scored.Outcomes[i].Answered = scored.Outcomes[i].Answered && (t.Answers > 0 || t.plan.Metric().OfAnswers)
	}
	return new(scored.Judged())
}
