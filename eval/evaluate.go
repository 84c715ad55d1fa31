// Package eval evaluates the models of package predict on records with known answers. Training, studies and all
// commands get their scores here, so their scores agree.
//
// [EvaluateData] returns a [Result] with one [Outcome] for each record. Scores, confidence intervals and the
// comparisons with baselines are computed from the outcomes. Each task has a scorer, in the file task_NAME.go.
// A [Watch] measures forgetting.
//
// A model or a file that cannot be used causes a *job.InputError. A record that cannot be measured stays in the
// result, with the reason.
package eval

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"carillon/data"
	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/model"
	"carillon/predict"
	"carillon/run"
	"carillon/shard"
)

// Options configure EvaluateData. With the zero value, a language model is scored only by its loss.
type Options struct {
	// Answers limits generation to the first Answers distinct prompts. Records with the same prompt share one answer.
	Answers int
	// MaxNewTokens limits the length of an answer. The default is the length of the longest training answer, or
	// else of the longest reference.
	MaxNewTokens int
	// MaxTokens, unless it is 0, limits a language model's loss to a random sample of the records with about this many tokens.
	MaxTokens int
	// Shots are few-shot examples. As many as fit are put before each prompt when the loss is computed.
	Shots []schema.Example
	// FeatureCache is an optional directory for caching the embeddings of a classifier with `method: feature`.
	FeatureCache string
	// FitThreshold tunes a classifier's decision threshold on a validation set, unless the recipe sets the threshold.
	FitThreshold bool
	// Trained marks the examples that the model was trained on, which its scores then count. It is nil, or has an
	// element for each example. Data from a Source knows them already.
	Trained []bool

	// CrossFit avoids optimistic scores if the model's decision threshold was tuned on this same validation set.
	// Each record is then classified with a threshold that was tuned without that record.
	CrossFit bool
}

// For returns a copy of o with which the metric m can be computed. If m scores generated text, as ROUGE does, the
// copy generates answers to the given number of prompts, or to all prompts if that number is not positive.
func (o Options) For(m metrics.Metric, answers int) Options {
	if !m.OfAnswers {
		return o
	}

	o.Answers = answers
	if answers <= 0 {
		o.Answers = AllAnswers
	}
	return o
}

// AllAnswers is the value of Options.Answers that answers every prompt.
const AllAnswers = math.MaxInt

// Evaluate evaluates the model on all records of a file.
func Evaluate(ctx context.Context, m *predict.Model, file string) (*Result, error) {
	d, err := ReadFile(ctx, m, job.Dataset{Path: file})
	if err != nil {
		return nil, err
	}

	d.findLeaks(ctx, m.Env(), m)
	return EvaluateData(ctx, m, d, Options{})
}

// EvaluateData evaluates a model, and returns an outcome for each record. It fails if no record can be measured.
func EvaluateData(ctx context.Context, m *predict.Model, d *Data, options Options) (*Result, error) {
	if d == nil || len(d.Examples) == 0 {
		return nil, job.BadInput(errors.New("there are no records to evaluate on"))
	}
	if m == d.readFor {
		options.Trained = d.trained
	}

	m, err := forData(m, d)
	if err != nil {
		return nil, job.BadInput(err)
	}
	if options.FeatureCache != "" {
		m = predict.WithFeatureCache(m, options.FeatureCache)
	}

	r := &Result{
		Model:      m.Name,
		Task:       m.Task,
		Labels:     m.Labels,
		Outcomes:   newOutcomes(d),
		Baseline:   d.baseline,
		Metric:     cmp.Or(d.metric, metricOf(m.Run)),
		Threshold:  m.Threshold(),
		Unlabeled:  d.unlabeled,
		scoring:    d.settingsFor(m.Task).Scoring,
		atStepZero: m.AtStepZero,
	}
	for i, isTrained := range options.Trained {
		r.Outcomes[i].Trained = isTrained
	}
	if m.Task == tasks.Seq2SeqLM {
		r.lacksPrefix = data.LacksTaskPrefix(model.TaskPrefixes(m.Dir), m.Input, slices.Values(d.Examples))
	}

	if err := scorerOf(m.Task).measure(ctx, subject{Model: m, data: d}, r, options); err != nil {
		return r, err
	}
	d.dropTruncated(r)

	// The scorer of GRPO has already generated its answers.
	if options.Answers > 0 && m.Task.Generates() && m.Task != tasks.GRPO {
		if err := evaluateAnswers(ctx, m, r, options); err != nil {
			return r, err
		}
		r.AnswerFault = r.answerFault(predict.NewTokens(m))
	}

	if len(r.measured()) == 0 {
		return r, nothingMeasured(r)
	}
	if err := checkAnyKnown(r); err != nil {
		return r, job.BadInput(err)
	}
	return withFittedThreshold(m, r, d, options), nil
}

// nothingMeasured returns the error for a result whose records were all left out.
func nothingMeasured(r *Result) error {
	first := r.Outcomes[0]
	return job.BadInput(fmt.Errorf("no record can be measured; the first, %s: %s", first.Example.From, first.LeftOut))
}

// metricOf returns the name of a run's main metric, or "" if r is nil or has no scores.
func metricOf(r *run.Run) string {
	if r == nil || r.Scores == nil {
		return ""
	}
	return r.Scores.Main().Metric
}

// newOutcomes returns an empty outcome for each record. If eval_examples limits the number of examples, it keeps the same
// ones as the validation during training, and sets LeftOut for the others.
func newOutcomes(d *Data) []Outcome {
	all := make([]Outcome, len(d.Examples))
	for k := range all {
		i := shard.EvalOrder(k, len(all))
		all[i].Example = d.Examples[i]
		all[i].sharesText = d.sharedTexts[d.Examples[i].Text] > 0
		if d.limit > 0 && k >= d.limit {
			all[i].LeftOut = fmt.Sprint("beyond eval_examples ", d.limit)
		}
	}

	for _, r := range d.Skipped {
		all = append(all, Outcome{Example: schema.Example{From: r.From, Record: r}, LeftOut: data.BadRecord})
	}
	for _, r := range d.Incomplete {
		all = append(all, Outcome{Example: schema.Example{From: r.From, Record: r}, LeftOut: data.IncompleteRecord})
	}
	return all
}

// dropTruncated leaves out the truncated examples if the recipe has `excess_length_strategy: drop`. The validation
// during training skips them too, so the two evaluations cover the same examples.
func (d *Data) dropTruncated(r *Result) {
	for _, o := range r.measured() {
		if o.Prediction.TextTruncated && d.settings.ExcessLengthStrategy == "drop" && d.hasRecipe() {
			*o = Outcome{Example: o.Example, LeftOut: "too long, and excess_length_strategy is drop"}
		}
	}
}

// forData returns a copy of the model with the data's input format and threshold. It fails if the model and the
// data are for different tasks.
func forData(m *predict.Model, d *Data) (*predict.Model, error) {
	if err := m.CheckOpen(); err != nil {
		return nil, err
	}

	adapted, err := forTaskOf(m, d)
	if err != nil {
		return nil, err
	}

	// The data's input format overrides the model's, except for the fields that describe how the model was built or
	// trained, such as an embedding classifier's prompts.
	input := d.settings.Input.Or(m.Input)
	input.AnswerLength = m.Input.AnswerLength
	input.EOSBetweenTexts = m.Input.EOSBetweenTexts
	input.Embeddings = adapted.Input.Embeddings
	if input.Embeddings > 0 {
		input.Prompts = m.Input.Prompts
	}
	adapted.Input = input

	// Tasks without a head, and reward models, tokenize with the format in Network.Input instead of Model.Input, so
	// set that too. Change a copy of the network, because the caller's model shares it.
	if !adapted.Task.HasHead() || adapted.Task == tasks.Reward {
		network := *adapted.Network
		network.Input = adapted.Input
		adapted.Network = &network
	}

	if d.settings.Threshold > 0 && m.CustomThreshold == 0 {
		return adapted.WithThreshold(d.settings.Threshold)
	}
	return adapted, nil
}

// forTaskOf returns a copy of the model that is set up for the data's task. It fails if the model cannot do that task.
func forTaskOf(m *predict.Model, d *Data) (*predict.Model, error) {
	task, mismatch := readerOf(m).taskOf(d)

	isBaseOfRecipe := task != m.Task && m.IsFull && d.hasRecipe()
	if mismatch != nil && isBaseOfRecipe {
		return withNewHead(m, task, d.settings.Labels)
	}
	if mismatch != nil {
		return nil, mismatch
	}

	// A model that was trained on text pairs needs pairs. ReadFile checks this for a file, but not for a recipe's data.
	needsPairs := m.Task.LabelsTexts() && m.Input.ReadsPairs()
	if needsPairs && !d.settings.Input.ReadsPairs() && !slices.ContainsFunc(d.Examples, isPair) {
		return nil, fmt.Errorf("%s was trained on pairs of texts, but each record has one text; expected two columns as input", m.Name)
	}

	adapted := *m
	adapted.Task = task
	return &adapted, nil
}

// withNewHead gives a base model the head of a task that it has not been trained for yet.
func withNewHead(base *predict.Model, task tasks.Task, labels []string) (*predict.Model, error) {
	untrained, err := predict.ForTask(base, task, labels)
	if err != nil {
		return nil, err
	}

	if !task.HasGroups() || !predict.StartsTrained(task, base.Dir) {
		base.Env().Emit(run.Warning{Text: fmt.Sprintf("%s is not trained for task_type %s: its head is random", base.Name, task)})
	}
	return untrained, nil
}
