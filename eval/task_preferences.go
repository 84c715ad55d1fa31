package eval

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"unicode/utf8"

	"carillon/data"
	"carillon/data/chat"
	"carillon/internal/data/schema"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/model/infer"
	"carillon/objectives"
	"carillon/shard"
)

var (
	_ = addScorer(tasks.DPO, preferenceScorer{predictor: tokenScorer{}})
	_ = addScorer(tasks.SimPO, preferenceScorer{predictor: tokenScorer{}})
	_ = addScorer(tasks.ORPO, preferenceScorer{predictor: tokenScorer{}})
	_ = addScorer(tasks.Reward, rewardScorer{})
)

// pairScores scores pairs. Prediction.Value is the margin by which the chosen answer wins.
type pairScores struct{}

// wins counts a tie as half, so that a model that equals its reference has the accuracy of chance.
func wins(margin float64) float64 { return float64(1+cmp.Compare(margin, 0)) / 2 }

func (pairScores) score(r *Result, s *metrics.Scores) { r.addMeans(s) }

func (pairScores) scorePredictions(r *Result, s *metrics.Scores) {
	sum := 0.0
	for _, o := range r.measured() {
		sum += wins(o.Prediction.Value)
	}
	s.Values.Set(r.Task.Metrics()[0], sum/float64(s.Examples))
}

func longerAnswer(o *Outcome) (Prediction, bool) {
	_, _, chosen, _ := o.Example.Question()
	return Prediction{Value: float64(utf8.RuneCountInString(chosen) - utf8.RuneCountInString(o.Example.Rejected.Content))}, true
}

// setPair computes the training's loss and metrics of a pair.
func (o *Outcome) setPair(objective job.Objective, pair []objectives.Row) {
	pair[0].Target = 1
	sums := objectives.OfGroups(objective, []objectives.Group{{Rows: pair}})
	o.Loss = sums.Loss
	o.Tokens = 1
	o.means = metrics.Values{metrics.RewardMargin: pair[0].Outputs[0] - pair[1].Outputs[0]}
	for i, name := range objective.TaskType.Groups().Metrics { // a language model has a margin of its own
		o.means[name] = sums.Metrics[i]
	}
	o.Prediction.Value = o.means[metrics.RewardMargin]
	o.means[objective.TaskType.Metrics()[0]] = wins(o.Prediction.Value)
}

// preferenceScorer scores a language model by the log-probabilities of both answers.
type preferenceScorer struct {
	predictor
	pairScores
}

func (preferenceScorer) trivial(r *Result) (trivial, bool) {
	if !r.Task.Groups().Reference {
		t, ok := r.besideUntuned()
		t.evidence = append(t.evidence, metrics.Loss)
		return t, ok
	}
	reference := r.clone()
	for _, o := range reference.measured() {
		*o = *o.atStart
	}
	return trivial{name: startName, result: reference, evidence: []string{metrics.RewardAccuracy}}, r.Model != startName
}

func (preferenceScorer) measure(ctx context.Context, m *Model, r *Result, _ Options) error {
	groups, err := m.tokenizeGroups(ctx, r, m.network.Context())
	if err != nil {
		return err
	}
	own, err := m.answerLosses(ctx, r, groups)
	reference := own
	if err == nil && m.Task.Groups().Reference && !m.isStart {
		var start *Model
		if start, err = m.Start(ctx, m.data); err == nil {
			reference, err = start.answerLosses(ctx, r, groups)
		}
	}
	if err != nil {
		return err
	}
	objective := m.dataSettings().Objective
	for i, o := range r.measured() {
		o.atStart = &Outcome{Example: o.Example}
		o.atStart.setAnswers(objective, reference[2*i:], reference[2*i:])
		o.setAnswers(objective, own[2*i:], reference[2*i:])
	}
	return nil
}

// setAnswers is setPair for the summed losses of the first two answers.
func (o *Outcome) setAnswers(objective job.Objective, own, reference []*Outcome) {
	var pair []objectives.Row
	for k := range 2 {
		outputs := make([]float64, own[k].Tokens) // only their number and their sum matter
		outputs[0] = -own[k].Loss
		pair = append(pair, objectives.Row{Outputs: outputs, Reference: []float64{-reference[k].Loss}})
	}
	o.setPair(objective, pair)
	o.means[metrics.LikelierChosen] = wins(own[1].Loss - own[0].Loss)
}

// answerLosses returns the summed loss of each answer of the measured pairs. The data keeps those of the model at step 0.
func (m *Model) answerLosses(ctx context.Context, r *Result, groups []shard.Example) (all []*Outcome, _ error) {
	if known := m.data.atStart; m.isStart && known.base == m.network.Base && reflect.DeepEqual(known.groups, groups) {
		return known.losses, nil
	}
	var tokens []data.Tokens
	for i, o := range r.measured() {
		for row := range slices.Chunk(groups[i].Rows(m.Task), 1) {
			all = append(all, &Outcome{Example: o.Example})
			tokens = append(tokens, data.Tokens{Rows: row})
		}
	}
	session, err := m.network.Session()
	if err == nil {
		err = newLossMeter(m).measureAll(ctx, session, all, tokens)
	}
	if err == nil && m.isStart {
		m.data.atStart = measuredAnswers{base: m.network.Base, groups: groups, losses: all}
	}
	return all, err
}

type measuredAnswers struct {
	base   *infer.Base
	groups []shard.Example
	losses []*Outcome
}

// rewardScorer scores a head that gives each answer a reward.
type rewardScorer struct {
	withScore
	pairScores
}

func (rewardScorer) trivial(r *Result) (trivial, bool) {
	tied := r.clone()
	for _, o := range tied.measured() {
		o.setPair(job.Objective{TaskType: tasks.Reward}, []objectives.Row{{Outputs: []float64{0}}, {Outputs: []float64{0}}})
	}
	return trivial{name: "guessing", result: tied, evidence: []string{metrics.Accuracy}}, true
}

func (rewardScorer) measure(ctx context.Context, m *Model, r *Result, _ Options) error {
	rows, err := m.rewards(ctx, r)
	if err != nil {
		return err
	}
	for i, o := range r.measured() {
		o.setPair(job.Objective{TaskType: tasks.Reward}, rows[2*i:][:2])
	}
	return nil
}

// predict scores each input's second text as an answer to the first.
func (rewardScorer) predict(ctx context.Context, m *Model, inputs []schema.Input, _ PredictOptions) (all []Prediction, _ error) {
	r := &Result{}
	for _, in := range inputs {
		x := schema.Example{Type: schema.TypePreference, From: in.From}
		x.Prompt, x.Messages = in.Prompt(m.Input)
		r.Outcomes = append(r.Outcomes, Outcome{Example: x.WithAnswer(chat.Message{Role: "assistant", Content: in.Text2})})
	}
	rows, err := m.rewards(ctx, r)
	if err != nil {
		return nil, err
	}
	for _, o := range r.Outcomes {
		p := Prediction{LeftOut: o.LeftOut}
		if o.LeftOut == "" {
			p.Value = rows[0].Outputs[0]
			rows = rows[1:]
		}
		all = append(all, p)
	}
	return all, nil
}

// rewards returns the head's output for each answer of the outcomes that it does not leave out.
func (m *Model) rewards(ctx context.Context, r *Result) ([]objectives.Row, error) {
	h := m.head.(*tokenHead)
	groups, err := m.tokenizeGroups(ctx, r, cmp.Or(h.maxTokens, h.context))
	if err != nil || groups == nil {
		return nil, err
	}
	var rows []shard.Example
	for _, g := range groups {
		rows = append(rows, g.Rows(m.Task)...)
	}
	all := make([]objectives.Row, len(rows))
	var notFinite error
	err = h.eachRow(ctx, m.env(), rows, func(i int, values []float32, _ int) {
		all[i].Outputs = h.finish(values)
		if values[0]-values[0] != 0 {
			notFinite = fmt.Errorf("%s gives the score %v; expected a finite number", m.Name, values[0])
		}
	})
	return all, cmp.Or(err, notFinite)
}
