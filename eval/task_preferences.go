package eval

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"unicode/utf8"

	"carillon/data"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/objectives"
	"carillon/predict"
	"carillon/predict/infer"
	"carillon/shard"
)

func init() {
	addScorer(tasks.DPO, preferenceScorer{})
	addScorer(tasks.SimPO, preferenceScorer{})
	addScorer(tasks.ORPO, preferenceScorer{})
	addScorer(tasks.Reward, rewardScorer{})
}

// pairScores scores pairs of a chosen and a rejected answer. Prediction.Value is the margin by which the chosen
// answer wins.
type pairScores struct{}

// wins returns 1 for a positive margin and 0 for a negative margin. A tie counts as 0.5, so that a model that
// equals its reference has the accuracy of chance.
func wins(margin float64) float64 { return float64(1+cmp.Compare(margin, 0)) / 2 }

func (pairScores) score(r *Result, s *metrics.Scores) { addMeans(r, s) }

func (pairScores) scorePredictions(r *Result, s *metrics.Scores) {
	sum := 0.0
	for _, o := range r.measured() {
		sum += wins(o.Prediction.Value)
	}
	s.Values.Set(r.Task.Metrics()[0], sum/float64(s.Examples))
}

// longerAnswer is the baseline that prefers the answer with more characters.
func longerAnswer(o *Outcome) (baselineOutput, bool) {
	_, _, chosen, _ := o.Example.Question()
	p := predict.Prediction{Value: float64(utf8.RuneCountInString(chosen) - utf8.RuneCountInString(o.Example.Rejected.Content))}
	return baselineOutput{prediction: p}, true
}

// setPair sets the outcome's loss and metrics as the training computes them. pair[0] is the chosen answer, and
// pair[1] the rejected answer.
func (o *Outcome) setPair(objective job.Objective, pair []objectives.Row) {
	pair[0].Target = 1
	sums := objectives.OfGroups(objective, []objectives.Group{{Rows: pair}})
	o.Loss = sums.Loss
	o.Tokens = 1

	// A reward model's margin is the difference of its two outputs. For DPO, SimPO and ORPO, the loop replaces this
	// value by the margin that the objective has computed.
	o.means = metrics.Values{metrics.RewardMargin: pair[0].Outputs[0] - pair[1].Outputs[0]}
	for i, name := range objective.TaskType.Groups().Metrics {
		o.means[name] = sums.Metrics[i]
	}

	o.Prediction.Value = o.means[metrics.RewardMargin]
	accuracyMetric := objective.TaskType.Metrics()[0]
	o.means[accuracyMetric] = wins(o.Prediction.Value)
}

// preferenceScorer scores a language model by the log-probabilities of both answers.
type preferenceScorer struct {
	pairScores
}

func (preferenceScorer) trivial(r *Result) (trivial, bool) {
	if !r.Task.Groups().Reference {
		t, ok := untunedBaseline(r)
		t.evidence = append(t.evidence, metrics.Loss)
		return t, ok
	}

	reference := r.clone()
	for _, o := range reference.measured() {
		*o = *o.atStart
	}
	return trivial{name: startName, result: reference, evidence: []string{metrics.RewardAccuracy}}, !r.atStepZero
}

func (preferenceScorer) measure(ctx context.Context, m subject, r *Result, _ Options) error {
	groups, err := m.tokenizeGroups(ctx, r, m.Network.Context())
	if err != nil {
		return err
	}

	policy, err := m.answerLosses(ctx, r, groups)
	if err != nil {
		return err
	}

	reference := policy
	if m.Task.Groups().Reference && !m.AtStepZero {
		start, err := Start(ctx, m.Model, m.data)
		if err != nil {
			return err
		}

		reference, err = subject{Model: start, data: m.data}.answerLosses(ctx, r, groups)
		if err != nil {
			return err
		}
	}

	objective := m.data.settingsFor(m.Task).Objective
	for i, o := range r.measured() {
		policyPair := policy[2*i : 2*i+2]
		referencePair := reference[2*i : 2*i+2]

		o.atStart = &Outcome{Example: o.Example}
		o.atStart.setAnswers(objective, referencePair, referencePair)
		o.setAnswers(objective, policyPair, referencePair)
	}
	return nil
}

// setAnswers sets the outcome's loss and metrics. policy holds the evaluated model's losses on the chosen and the
// rejected answer, in that order. reference holds the reference model's losses on the same answers.
func (o *Outcome) setAnswers(objective job.Objective, policy, reference []*Outcome) {
	var pair []objectives.Row
	for k := range 2 {
		// The objective expects a log-probability for each token, but only their sum is known here. The preference
		// losses use just the sum and the count, so put the whole sum on the first token and leave the others at 0.
		outputs := make([]float64, policy[k].Tokens)
		outputs[0] = -policy[k].Loss
		pair = append(pair, objectives.Row{Outputs: outputs, Reference: []float64{-reference[k].Loss}})
	}

	o.setPair(objective, pair)
	o.means[metrics.LikelierChosen] = wins(policy[1].Loss - policy[0].Loss)
}

// answerLosses returns two outcomes for each record in r.measured(), with the summed losses of its chosen and its rejected
// answer. The losses of the model at step 0 are cached in m.data.
func (m subject) answerLosses(ctx context.Context, r *Result, groups []shard.Example) (all []*Outcome, _ error) {
	cache := m.data.atStart
	isCached := m.AtStepZero && cache.base == m.Network.Base && reflect.DeepEqual(cache.groups, groups)
	if isCached {
		return cache.losses, nil
	}

	var tokens []data.Tokens
	for i, o := range r.measured() {
		for row := range slices.Chunk(groups[i].Rows(m.Task), 1) {
			all = append(all, &Outcome{Example: o.Example})
			tokens = append(tokens, data.Tokens{Rows: row})
		}
	}

	session, err := m.Network.Session()
	if err != nil {
		return nil, err
	}

	meter := lossMeter{model: m.Model}
	if err := meter.measureAll(ctx, session, all, tokens); err != nil {
		return nil, err
	}

	if m.AtStepZero {
		m.data.atStart = measuredAnswers{base: m.Network.Base, groups: groups, losses: all}
	}
	return all, nil
}

// measuredAnswers holds the losses of answers, with the base model and the tokens that they were computed from.
type measuredAnswers struct {
	base   *infer.Base
	groups []shard.Example
	losses []*Outcome
}

// rewardScorer scores a head that gives each answer a reward.
type rewardScorer struct {
	pairScores
}

func (rewardScorer) trivial(r *Result) (trivial, bool) {
	tied := r.clone()
	for _, o := range tied.measured() {
		o.setPair(job.Objective{TaskType: tasks.Reward}, []objectives.Row{{Outputs: []float64{0}}, {Outputs: []float64{0}}})
	}
	return trivial{name: "guessing", result: tied, evidence: []string{metrics.Accuracy}}, true
}

func (rewardScorer) measure(ctx context.Context, m subject, r *Result, _ Options) error {
	rewards, leftOut, err := predict.Rewards(ctx, m.Model, r.examples())
	if err != nil {
		return err
	}
	r.leaveOut(leftOut)

	for i, o := range r.measured() {
		o.setPair(job.Objective{TaskType: tasks.Reward}, []objectives.Row{{Outputs: rewards[2*i]}, {Outputs: rewards[2*i+1]}})
	}
	return nil
}
