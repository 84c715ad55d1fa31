package launch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"carillon/eval"
	"carillon/internal/durable"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/predict"
	"carillon/run"
	"carillon/run/report"
)

// evaluator runs after training: it scores the result, measures its forgetting, and writes its probes and its report.
type evaluator struct {
	*training
	probes []predict.Probe // the inputs of the result's probes
	probed bool            // whether the result's reference has been written
}

// newEvaluator reads the probes and the watched files, so that a wrong one is rejected before training.
func newEvaluator(ctx context.Context, t *training) (*evaluator, error) {
	probes, err := predict.ReadProbes(ctx, t.env, t.spec.Probes, t.spec.TaskType, t.spec.Input)
	if err != nil {
		return nil, err
	}

	e := &evaluator{training: t, probes: probes}
	return e, e.readWatched(ctx)
}

// finish evaluates a result, checks it for problems, and writes its report. It saves the run's record first, because
// the evaluation may take long.
func (e *evaluator) finish(ctx context.Context) error {
	r := e.run
	r.State = e.stateWithResult()
	r.Ended = time.Now()
	curve, err := r.Curve()
	if err = errors.Join(err, r.Save()); err != nil {
		return err
	}

	// A run's time limit does not apply to its evaluation.
	if e.ExportAtDeadline {
		ctx = context.WithoutCancel(ctx)
	}
	if err := e.evaluate(ctx); err != nil {
		r.NotEvaluated = err.Error()
	}
	e.ensureThreshold(ctx)
	if err := e.ensureReference(ctx); err != nil {
		return fmt.Errorf("the result is in %s, but its hashes cannot be written: %w", r.Export, err)
	}

	r.Warnings = append(r.Warnings, e.newHealth().Of(curve, e.spec.TotalSteps(e.data.train))...)
	for _, text := range r.ObjectiveWarnings(curve) {
		e.keepWarning(text)
	}

	training := report.Training{
		Record:     r.Record,
		Spec:       e.spec,
		Width:      e.plan.Base.Width,
		Curve:      curve,
		RecipePath: r.Path(r.Files.Recipe),
	}
	r.Advice = training.Advise()
	r.BaselineAdvice = training.AdviseBaseline()

	if err := report.Write(r, curve); err != nil {
		return fmt.Errorf("the result is in %s, but its report cannot be written: %w", r.Export, err)
	}
	r.Files.Report = report.PageFile
	return nil
}

// evaluate evaluates the export on the validation examples, if there are any, and measures what it has forgotten.
func (e *evaluator) evaluate(ctx context.Context) error {
	if e.data.validation == 0 {
		_ = e.readSource(ctx) // If this fails, the record only lacks the counts of examples.
		e.watchAlone(ctx)
		return nil
	}
	if err := e.checkRoom(1); err != nil {
		return err
	}

	e.env.Progress("evaluating the result", 0, 0)
	d, err := e.validation(ctx)
	if err != nil {
		return err
	}

	m, err := predict.Open(ctx, e.env, e.run.Export)
	if err != nil {
		return err
	}
	defer m.Close()

	options := e.evalOptions()
	options.FitThreshold = true
	result, err := eval.EvaluateData(ctx, m, d, options)
	if err != nil {
		return err
	}
	if err := e.storeThreshold(m, result.Threshold, "the validation set"); err != nil {
		return err
	}

	// If the reference cannot be written, ensureReference tries again and reports the error.
	prober := predict.Prober{Model: m, Probes: e.probes}
	e.probed = prober.WriteReference(ctx) == nil

	if err := e.score(ctx, m, d, result); err != nil {
		return err
	}
	e.warnUnwatched(e.watchForgetting(ctx, m))
	return nil
}

// withResult opens the result, for as long as use runs.
func (e *evaluator) withResult(ctx context.Context, use func(context.Context, *predict.Model) error) error {
	if err := e.checkRoom(1); err != nil {
		return err
	}

	m, err := predict.Open(ctx, e.env, e.run.Export)
	if err != nil {
		return err
	}
	defer m.Close()
	return use(ctx, m)
}

// checkRoom returns an error if this machine cannot hold that many copies of the model.
func (e *evaluator) checkRoom(copies int64) error {
	return checkFits(copies * e.plan.Base.TotalBytes)
}

// A run's record shows at most this many mistakes and samples.
const (
	keptMistakes = 10
	keptSamples  = 20
)

func (e *evaluator) evalOptions() eval.Options {
	switch {
	case e.spec.IsFitted():
		return eval.Options{FeatureCache: run.FeatureCache(e.spec)}
	case e.plan.Metric().OfAnswers:
		return eval.Options{}.For(e.plan.Metric(), e.Answers)
	case e.OnResult != nil, e.spec.TaskType == tasks.GRPO:
		return eval.Options{}
	case e.Answers == 0:
		// These answers are only samples, too few and too short to be scored.
		return eval.Options{Answers: 3, MaxNewTokens: min(64, e.spec.Input.AnswerLength)}
	}
	return eval.Options{Answers: e.Answers}
}

// score records the result of the model m on the validation set d, beside its baselines.
func (e *evaluator) score(ctx context.Context, m *predict.Model, d *eval.Data, result *eval.Result) (err error) {
	r := e.run
	r.Mistakes = result.Mistakes(keptMistakes)
	r.Samples = result.Samples(keptSamples)
	e.checkEndings(ctx, m, result)

	if r.ValidationLoss == nil || !eval.HasOwnLoss(m.Task) {
		r.ValidationLoss = new(result.StandardizedLoss(e.spec.TargetScale))
	}

	// A study, which sets OnResult, has baselines of its own.
	compares := e.OnResult == nil
	if compares && predict.StartsTrained(m.Task, e.spec.BaseModel) && !e.spec.ReinitWeights {
		if result.Untuned, err = e.scoreBase(ctx, m, d); err != nil {
			e.keepWarning("the base model is not evaluated: " + err.Error())
		}
	}
	if compares && (m.Task.HasLabels() || e.spec.InitFrom != "") {
		e.addBaselines(ctx, m, d, result)
	}

	r.Scores = e.scoresOf(result)
	if e.SavePredictions {
		if err := e.savePredictions(result); err != nil {
			e.keepWarning("the predictions are not saved: " + err.Error())
		}
	}
	if e.OnResult != nil {
		e.OnResult(result)
	}
	return nil
}

// checkEndings warns if a chat model does not end its answers. The trials of a study generate none, and are not checked.
func (e *evaluator) checkEndings(ctx context.Context, m *predict.Model, result *eval.Result) {
	if e.OnResult != nil {
		return
	}

	switch warning, err := eval.EndingWarning(ctx, m, result); {
	case err != nil:
		e.keepWarning("it is not checked that the answers end: " + err.Error())
	case warning != "":
		e.keepWarning(warning)
	}
}

// addBaselines adds the scores of the baselines, which need no fine-tuning, to a result.
func (e *evaluator) addBaselines(ctx context.Context, m *predict.Model, d *eval.Data, result *eval.Result) {
	e.env.Progress("fitting the baselines", 0, 0)
	baselines := eval.Baselines{
		Model:      m,
		Parameters: e.plan.Base.Total,
		Training:   e.kept.trainingSample,
		Validation: d,
		Result:     result,
	}

	err := baselines.AddTFIDF(ctx)
	switch {
	case e.spec.ReinitWeights:
		// The other baselines need a pretrained base model.
	case m.IsFull && e.checkRoom(2) != nil:
		err = errors.Join(err, errors.New("this machine has no memory for the base model beside the result"))
	default:
		err = errors.Join(err, baselines.AddFrozen(ctx), baselines.AddUntuned(ctx))
	}

	if err != nil {
		e.keepWarning("the model is not compared with all baselines: " + err.Error())
	}
}

func (e *evaluator) savePredictions(result *eval.Result) error {
	f, err := durable.Create(e.run.Path(run.PredictionsFile), 0o644)
	if err != nil {
		return err
	}
	defer f.Cleanup()

	if err := result.Table().WriteCSV(f); err != nil {
		return err
	}
	if err := f.Replace(); err != nil {
		return err
	}

	e.run.Files.Predictions = run.PredictionsFile
	return nil
}

// scoreBase evaluates the model before fine-tuning, and records its scores and sample answers.
func (e *evaluator) scoreBase(ctx context.Context, m *predict.Model, d *eval.Data) (*eval.Result, error) {
	open := m.Base
	if m.Task.ComparesAnswers() {
		open = func(ctx context.Context) (*predict.Model, error) { return eval.Start(ctx, m, d) }
	}
	base, err := open(ctx)
	if err != nil {
		return nil, err
	}

	result, err := eval.EvaluateData(ctx, base, d, e.evalOptions())
	if err != nil {
		return nil, err
	}

	e.run.BaseScores = e.scoresOf(result)
	for i, s := range result.Samples(len(e.run.Samples)) {
		e.run.Samples[i].Base = s.Output
	}
	return result, nil
}

// scoresOf returns a result's scores, excluding answers that were generated only as samples.
func (e *evaluator) scoresOf(result *eval.Result) *metrics.Scores {
	scored := *result
	scored.Metric = e.plan.Metric().Key
	scored.Outcomes = slices.Clone(result.Outcomes)

	if onlySamples := e.Answers <= 0 && !e.plan.Metric().OfAnswers; onlySamples {
		for i := range scored.Outcomes {
			scored.Outcomes[i].Answered = false
		}
	}
	return new(scored.Judged())
}
