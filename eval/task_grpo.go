package eval

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"carillon/data"
	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/model"
	"carillon/model/groups"
	"carillon/objectives"
	"carillon/objectives/grader"
	"carillon/predict"
	"carillon/run"
	"carillon/shard"
)

func init() {
	addScorer(tasks.GRPO, gradedScorer{})
}

// gradedScorer grades a language model's greedy answer to each prompt, as the validation during training does.
type gradedScorer struct{ tokenScorer }

func (gradedScorer) trivial(r *Result) (trivial, bool) { return untunedBaseline(r) }

func (gradedScorer) score(r *Result, s *metrics.Scores) {
	addMeans(r, s)
	for _, o := range r.measured() {
		if o.Prediction.AnswerTruncated {
			s.CutAnswers++
		}
	}
}

func (gradedScorer) measure(ctx context.Context, m subject, r *Result, options Options) error {
	s := m.data.settingsFor(m.Task)
	s.MaxCompletionLength = cmp.Or(options.MaxNewTokens, s.MaxCompletionLength)
	// Answer 16 prompts per batch. With greedy decoding, the sampler uses NumGenerations only as the batch size.
	s.NumGenerations = 16

	graded, err := m.sample(ctx, r, s, greedyDecoding)
	if err != nil {
		return err
	}

	// StepMetrics lists the task's metrics first. Skip them to get the names of the graders' scores.
	names := s.StepMetrics()[len(m.Task.Groups().Metrics):]
	for i, o := range r.measured() {
		a := graded[i].Rows[0]
		o.Loss = -float64(a.Target)
		o.Tokens = 1
		o.Answered = true
		o.Prediction = predict.Prediction{Answer: m.Generator().TrimAnswer(a.Text), AnswerTruncated: !a.Ended}

		o.means = metrics.Values{metrics.MeanReward: float64(a.Target), metrics.MeanLength: float64(len(a.Reference))}
		for k, name := range names {
			o.means[name] = a.Scores[k]
		}
	}
	return nil
}

// newSampler returns the objective that samples and grades the model's answers, with a micro-batch size of 1.
func (m subject) newSampler(s model.Settings) (o groups.Objective, err error) {
	switch {
	case s.RunsPrograms() && m.data.untrusted && !m.Env().AllowPrograms:
		return o, grader.ErrNotAllowed
	case m.data.baseline != "":
		return o, fmt.Errorf("baseline: %s; task_type %s has no output to compare a column with", m.data.baseline, tasks.GRPO)
	case len(s.Graders) == 0:
		return o, errors.New("graders: missing; expected at least one, such as [{type: exact, field: answer}]")
	}

	graders, err := grader.WithPrograms(s.Graders)
	if err != nil {
		return o, err
	}

	tok := m.Network.Tokenizer()
	hasChats := slices.ContainsFunc(m.data.Examples, func(x schema.Example) bool { return len(x.Messages) > 0 })
	if s.StopTokens, s.ReasoningTags, err = data.AnswerDelimiters(hasChats, m.Network.Input, tok); err != nil {
		return o, err
	}
	s.MicroBatchSize = 1

	return groups.Objective{Settings: s, Tokenizer: tok, Graders: grader.Set{Graders: graders, AllowPrograms: true}}, nil
}

// decoding says how answers are generated.
type decoding int

const (
	greedyDecoding decoding = iota // one answer for each prompt
	randomSampling                 // num_generations answers for each prompt
)

// sample generates and grades answers for the outcomes of r whose LeftOut is empty. If a prompt is too long for an answer to
// fit into the model's context, sample sets LeftOut instead.
func (m subject) sample(ctx context.Context, r *Result, s model.Settings, mode decoding) (all []objectives.Group, err error) {
	sampler, err := m.newSampler(s)
	if err != nil {
		return nil, job.BadInput(err)
	}

	room := m.Network.Context() - s.MaxCompletionLength
	examples, err := m.tokenizeGroups(ctx, r, room)
	if err != nil {
		return nil, err
	}

	prompts := make([]shard.Group, len(examples))
	length := 0
	for i, x := range examples {
		prompts[i] = *x.Group
		prompts[i].Position = uint64(i)
		length = max(length, min(job.PaddedLength(len(x.Tokens)), room))
	}

	session, err := m.Network.Session()
	if err != nil {
		return nil, err
	}

	greedy := mode == greedyDecoding
	promptsPerBatch := sampler.Settings.Sampling(length, greedy).Prompts
	for batch := range slices.Chunk(prompts, promptsPerBatch) {
		m.Env().Progress("answering", len(all), len(prompts))
		graded, err := sampler.Sample(session, &shard.Batch{Groups: batch, Len: length}, greedy, ctx.Err)
		if err != nil {
			return nil, err
		}
		all = append(all, graded...)
	}
	return all, nil
}

// SampleAtStart samples and grades answers to n randomly chosen training prompts, as the first step of a job would.
func SampleAtStart(ctx context.Context, env run.Env, c *data.Corpus, spec job.Spec, n int) (all []run.SampledGroup, _ error) {
	training, err := c.TrainingSample(ctx, n, nil)
	if err != nil {
		return nil, err
	}

	d := newData(spec, training)
	d.limit = n

	models, err := predict.OpenAll(ctx, env, predict.OpenOptions{Base: spec.BaseModel, BaseBits: spec.BaseBits()}, nil)
	if err != nil {
		return nil, err
	}
	defer models[0].Close()

	start, err := Start(ctx, models[0], d)
	if err != nil {
		return nil, err
	}

	r := &Result{Outcomes: newOutcomes(d)}
	graded, err := subject{Model: start, data: d}.sample(ctx, r, d.settings, randomSampling)
	if err != nil {
		return nil, err
	}

	for i, o := range r.measured()[:len(graded)] {
		g := run.SampledGroup{From: o.Example.From, Input: shorten(o.Example.Given())}
		for _, a := range graded[i].Rows {
			g.Answers = append(g.Answers, predict.Prediction{Answer: a.Text, AnswerTruncated: !a.Ended}.MarkedAnswer())
			g.Rewards = append(g.Rewards, a.Target)
		}
		all = append(all, g)
	}
	return all, nil
}
