package finish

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
	"carillon/model"
	"carillon/predict"
	"carillon/run"
	"carillon/run/report"
)

// evaluator is the evaluation of a job in progress.
type evaluator struct {
	Job
	wroteReference bool // whether verify.json has been written

	tooSlow   error // why this machine does not run the model at all, or nil
	maxTokens int   // the size of the validation sample, or 0 for all
}

// Evaluate scores the exported model, measures its forgetting, checks the loss curve for problems, and writes verify.json
// and the report. It saves run.json first, because the evaluation may take long. The caller must save it again.
func (j Job) Evaluate(ctx context.Context) error {
	e := &evaluator{Job: j}
	r := e.Run
	r.Ended = time.Now()

	curve, curveErr := r.Curve()
	saveErr := r.Save()
	if err := errors.Join(curveErr, saveErr); err != nil {
		return err
	}

	evaluations := curve.Evaluations()
	r.InitialValidationLoss = evaluations[0].EvalLoss
	e.takeNodeForgetting(ctx, evaluations)

	e.tooSlow = e.checkAffordable(ctx)
	if err := e.evaluate(ctx); err != nil {
		r.NotEvaluated = err.Error()
	}
	if r.ValidationLoss == nil {
		r.ValidationLoss = evaluations[e.exportedStep()].EvalLoss
	}
	if losses, known := e.nodeLosses(); known && r.Scores == nil {
		e.takeNodeScores(ctx, losses)
	}

	e.ensureThreshold(ctx)
	if err := e.ensureReference(ctx); err != nil {
		return fmt.Errorf("the result is in %s, but its hashes cannot be written: %w", r.Export, err)
	}

	r.Warnings = append(r.Warnings, run.NewHealth(e.Spec).Of(curve, e.TotalSteps)...)
	for _, text := range r.ObjectiveWarnings(curve) {
		e.keepWarning(text)
	}

	training := report.Training{
		Record:     r.Record,
		Spec:       e.Spec,
		Width:      e.Base.Width,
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
	if !e.HasValidation {
		e.watchAlone(ctx)
		return nil
	}

	err := e.withResult(ctx, e.evaluateModel)
	if err != nil && e.lacksForgetting() && ctx.Err() == nil {
		e.warnUnwatched(err)
	}
	return err
}

func (e *evaluator) evaluateModel(ctx context.Context, m *predict.Model) error {
	e.Env.Progress("evaluating the result", 0, 0)
	d, err := e.validation(ctx)
	if err != nil {
		return err
	}

	kept, _ := e.Examples(ctx) // d is a part of them, so they have been read.
	e.maxTokens = e.tokenLimit(kept)

	options := e.evalOptions()
	options.FitThreshold = true
	options.Trained = kept.trained
	result, err := eval.EvaluateData(ctx, m, d, options)
	if err != nil {
		return err
	}
	if err := e.storeThreshold(m, result.Threshold, "the validation set"); err != nil {
		return err
	}

	// Write verify.json while the model is loaded. If that fails, ensureReference tries again and reports the error.
	if err := e.writeReference(ctx, m); err == nil {
		e.wroteReference = true
	}

	e.score(ctx, m, d, result)
	if err := e.watchForgetting(ctx, m); err != nil {
		e.warnUnwatched(err)
	}
	return nil
}

// withResult loads the exported model, passes it to fn, and closes it.
func (e *evaluator) withResult(ctx context.Context, fn func(context.Context, *predict.Model) error) error {
	if e.tooSlow != nil {
		return e.tooSlow
	}
	if err := e.checkCopiesFit(ctx, 1); err != nil {
		return err
	}

	m, err := predict.Open(ctx, e.Env, e.Run.Export)
	if err != nil {
		return err
	}
	defer m.Close()
	return fn(ctx, m)
}

// checkCopiesFit returns an error if the given number of copies of the model do not fit into this machine's memory.
func (e *evaluator) checkCopiesFit(ctx context.Context, copies int64) error {
	// Training has held the same weights and more, unless bf16 has halved them.
	device := e.Run.Origin.DeviceSettings
	usedBF16 := device != nil && device.BF16
	if copies == 1 && e.TrainedHere && !usedBF16 {
		return nil
	}

	one := e.Base.Weights
	return predict.CheckFits(ctx, e.Env, model.Footprint{OnCPU: copies * one.OnCPU, OnDevice: copies * one.OnDevice})
}

// run.json lists at most this many wrong predictions and generated answers.
const (
	keptMistakes = 10
	keptSamples  = 20
)

// By default, a language model generates a few answers for the report. They are too few and too short to be scored.
const (
	sampleAnswers      = 3
	sampleAnswerTokens = 64
)

// evalOptions returns the options for evaluating on the validation set, mainly how many answers to generate.
func (e *evaluator) evalOptions() eval.Options {
	switch {
	case e.Spec.IsFitted():
		return eval.Options{FeatureCache: run.FeatureCache(e.Spec)}
	case e.Metric.OfAnswers:
		return eval.Options{}.For(e.Metric, e.Answers)
	case e.NoDiagnostics, e.Spec.TaskType == tasks.GRPO:
		return eval.Options{MaxTokens: e.maxTokens}
	case e.Answers == 0:
		return eval.Options{Answers: sampleAnswers, MaxNewTokens: min(sampleAnswerTokens, e.Spec.Input.AnswerLength),
			MaxTokens: e.maxTokens}
	}
	return eval.Options{Answers: e.Answers, MaxTokens: e.maxTokens}
}

// score copies the evaluation of the model m on the validation set d into the run's record, and adds the scores of
// the baselines. Failures become warnings.
func (e *evaluator) score(ctx context.Context, m *predict.Model, d *eval.Data, result *eval.Result) {
	r := e.Run
	r.Mistakes = result.Mistakes(keptMistakes)
	r.Samples = result.Samples(keptSamples)
	if !e.NoDiagnostics {
		e.checkEndings(ctx, m, result)
	}

	// Replace the validation loss measured during training with that of the exported model. Embedding models and
	// rerankers are the exception: package eval defines their loss differently, so it would not match the loss curve.
	// The loss of a sample is no replacement either.
	if r.ValidationLoss == nil || (!eval.HasOwnLoss(m.Task) && !result.Sampled) {
		r.ValidationLoss = new(result.StandardizedLoss(e.Spec.TargetScale))
	}

	if !e.NoBaselines {
		e.compare(ctx, m, d, result)
	}

	r.Scores = e.scoresOf(result)
	if losses, known := e.nodeLosses(); known && result.Sampled && e.Spec.StartsUnchanged() {
		e.takeNodeScores(ctx, losses)
		r.Scores.Discount(result.AnswerFault)
	}

	if e.SavePredictions {
		if err := e.savePredictions(result); err != nil {
			e.keepWarning("the predictions are not saved: " + err.Error())
		}
	}
	if e.OnResult != nil {
		e.OnResult(result)
	}
}

// compare adds the scores of the base model and of the baselines to result, as far as they apply to the task.
func (e *evaluator) compare(ctx context.Context, m *predict.Model, d *eval.Data, result *eval.Result) {
	if predict.StartsTrained(m.Task, e.Spec.BaseModel) && !e.Spec.ReinitWeights {
		untuned, err := e.scoreBase(ctx, m, d)
		if err != nil {
			e.keepWarning("the base model is not evaluated: " + err.Error())
		}
		result.Untuned = untuned
	}

	if m.Task.HasLabels() || e.Spec.InitFrom != "" {
		e.addBaselines(ctx, m, d, result)
	}
}

// checkEndings warns if a chat model keeps generating instead of ending its turn.
func (e *evaluator) checkEndings(ctx context.Context, m *predict.Model, result *eval.Result) {
	warning, err := eval.EndingWarning(ctx, m, result)
	if err != nil {
		e.keepWarning("it is not checked that the answers end: " + err.Error())
		return
	}

	if warning != "" {
		e.keepWarning(warning)
	}
}

// addBaselines adds the scores of three baselines to result: TF-IDF, a linear model on the frozen base model, and
// the model before fine-tuning.
func (e *evaluator) addBaselines(ctx context.Context, m *predict.Model, d *eval.Data, result *eval.Result) {
	examples, _ := e.Examples(ctx) // d is a part of them, so they have been read.

	e.Env.Progress("fitting the baselines", 0, 0)
	baselines := eval.Baselines{
		Model:      m,
		Parameters: e.Base.Total,
		Training:   examples.trainingSample,
		Validation: d,
		Result:     result,
		MaxTokens:  e.maxTokens,
	}

	tfidfErr := baselines.AddTFIDF(ctx)
	pretrainedErr := e.addPretrainedBaselines(ctx, &baselines)
	if err := errors.Join(tfidfErr, pretrainedErr); err != nil {
		e.keepWarning("the model is not compared with all baselines: " + err.Error())
	}
}

// addPretrainedBaselines adds the baselines that need the pretrained weights. A job that trained from random weights
// skips them.
func (e *evaluator) addPretrainedBaselines(ctx context.Context, baselines *eval.Baselines) error {
	if e.Spec.ReinitWeights {
		return nil
	}
	if baselines.Model.IsFull && e.checkCopiesFit(ctx, 2) != nil {
		return errors.New("this machine has no memory for the base model beside the result")
	}

	frozenErr := baselines.AddFrozen(ctx)
	untunedErr := baselines.AddUntuned(ctx)
	return errors.Join(frozenErr, untunedErr)
}

func (e *evaluator) savePredictions(result *eval.Result) error {
	f, err := durable.Create(e.Run.Path(run.PredictionsFile), 0o644)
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

	e.Run.Files.Predictions = run.PredictionsFile
	return nil
}

// scoreBase evaluates the model before fine-tuning, and records its scores and sample answers.
func (e *evaluator) scoreBase(ctx context.Context, m *predict.Model, d *eval.Data) (*eval.Result, error) {
	var base *predict.Model
	var err error
	if m.Task.ComparesAnswers() {
		// Preference tuning and GRPO are compared with the model at step 0, which includes any init_from adapter.
		base, err = eval.Start(ctx, m, d)
	} else {
		base, err = m.Base(ctx)
	}
	if err != nil {
		return nil, err
	}

	result, err := eval.EvaluateData(ctx, base, d, e.evalOptions())
	if err != nil {
		return nil, err
	}

	e.Run.BaseScores = e.scoresOf(result)
	for i, s := range result.Samples(len(e.Run.Samples)) {
		e.Run.Samples[i].Base = s.Output
	}
	return result, nil
}

// scoresOf computes the metrics of an evaluation. Answers that were generated only to be shown in the report are
// not scored.
func (e *evaluator) scoresOf(result *eval.Result) *metrics.Scores {
	scored := *result
	scored.Metric = e.Metric.Key
	scored.Outcomes = slices.Clone(result.Outcomes)

	scoresAnswers := e.Answers > 0 || e.Metric.OfAnswers
	if !scoresAnswers {
		for i := range scored.Outcomes {
			scored.Outcomes[i].Answered = false
		}
	}
	return new(scored.Judged())
}
