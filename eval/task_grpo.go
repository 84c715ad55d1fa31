package eval

import (
	"cmp"
	"context"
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
	"carillon/run"
	"carillon/shard"
)

var _ = addScorer(tasks.GRPO, gradedScorer{})

// gradedScorer grades a language model's most probable answer to each prompt, as the nodes do.
type gradedScorer struct{ tokenScorer }

func (gradedScorer) trivial(r *Result) (trivial, bool) { return r.besideUntuned() }

func (gradedScorer) score(r *Result, s *metrics.Scores) {
	r.addMeans(s)
	for _, o := range r.measured() {
		if o.Prediction.AnswerTruncated {
			s.CutAnswers++
		}
	}
}

func (gradedScorer) measure(ctx context.Context, m *Model, r *Result, options Options) error {
	spec := m.objective()
	spec.MaxCompletionLength = cmp.Or(options.MaxNewTokens, spec.MaxCompletionLength)
	spec.NumGenerations = 16 // the prompts of a batch
	graded, err := m.sample(ctx, r, spec, true)
	if err != nil {
		return err
	}
	names := spec.StepMetrics()[len(m.Task.Groups().Metrics):]
	for i, o := range r.measured() {
		a := graded[i].Rows[0]
		o.Loss, o.Tokens, o.Answered = -float64(a.Target), 1, true
		o.Prediction = Prediction{Answer: m.trimAnswer(a.Text), AnswerTruncated: !a.Ended}
		o.means = metrics.Values{metrics.MeanReward: float64(a.Target), metrics.MeanLength: float64(len(a.Reference))}
		for k, name := range names {
			o.means[name] = a.Scores[k]
		}
	}
	return nil
}

// sample returns the graded answers to the prompts that it does not leave out: the most probable one, or num_generations of them.
func (m *Model) sample(ctx context.Context, r *Result, spec job.Spec, greedy bool) (all []objectives.Group, err error) {
	env, room := m.loader.env, m.network.Context()-spec.MaxCompletionLength
	if spec.RunsPrograms() && m.data.untrusted && !env.AllowPrograms {
		return nil, job.BadInput(grader.ErrNotAllowed)
	}
	spec.MicroBatchSize = 1
	o := groups.Objective{Settings: model.SettingsOf(spec), Tokenizer: m.network.Tokenizer(), Graders: grader.Set{AllowPrograms: true}}
	o.Graders.Graders, err = grader.WithPrograms(spec.Graders)
	if err == nil {
		o.Settings.StopTokens, err = data.StopTokens(m.data.Examples, spec, o.Tokenizer)
	}
	if err = cmp.Or(spec.CheckTaskKeys(), err); err != nil {
		return nil, job.BadInput(err)
	}
	examples, err := m.tokenizeGroups(ctx, r, room)
	if err != nil {
		return nil, err
	}
	prompts, length := make([]shard.Group, len(examples)), 0
	for i, x := range examples {
		prompts[i], _ = x.Group() // the encoder has made it
		prompts[i].Position = uint64(i)
		length = max(length, min(job.PaddedLength(len(x.Tokens)), room))
	}
	session, err := m.network.Session()
	if err != nil {
		return nil, err
	}
	for some := range slices.Chunk(prompts, model.SettingsOf(spec).Sampling(length, greedy).Prompts) {
		env.Progress("answering", len(all), len(prompts))
		graded, err := o.Sample(session, &shard.Batch{Groups: some, Len: length}, greedy, ctx.Err)
		if err != nil {
			return nil, err
		}
		all = append(all, graded...)
	}
	return all, nil
}

// SampleAtStart samples and grades answers to n training prompts from all over the data, as the first step of a job would.
func SampleAtStart(ctx context.Context, env run.Env, c *data.Corpus, spec job.Spec, n int) (all []run.SampledGroup, _ error) {
	d := &Data{spec: spec}
	d.spec.EvalExamples = n
	d.Examples = slices.DeleteFunc(slices.Clone(c.Examples()), func(x schema.Example) bool { return x.Validation })
	models, err := OpenAll(ctx, env, OpenOptions{Base: spec.BaseModel, BaseBits: spec.BaseBits()}, nil)
	if err != nil {
		return nil, err
	}
	defer models[0].Close()
	start, err := models[0].Start(ctx, d)
	if err != nil {
		return nil, err
	}
	r := &Result{Outcomes: newOutcomes(d)}
	graded, err := start.sample(ctx, r, spec, false)
	for i, o := range r.measured()[:len(graded)] {
		g := run.SampledGroup{From: o.Example.From, Input: shorten(o.Example.Given())}
		for _, a := range graded[i].Rows {
			g.Answers = append(g.Answers, Prediction{Answer: a.Text, AnswerTruncated: !a.Ended}.MarkedAnswer())
			g.Rewards = append(g.Rewards, a.Target)
		}
		all = append(all, g)
	}
	return all, err
}
