package eval

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/model"
	"carillon/run"
	"carillon/shard"
)

// This file has what the tasks that compare answers share.

const startName = "the model at step 0"

// withObjectiveOf returns the spec of a file with the keys of a run that decide its scores, unless it sets them.
func withObjectiveOf(trained, s job.Spec) job.Spec {
	s.Beta, s.RPOAlpha = cmp.Or(s.Beta, trained.Beta), cmp.Or(s.RPOAlpha, trained.RPOAlpha)
	s.SimPOGamma = cmp.Or(s.SimPOGamma, trained.SimPOGamma)
	s.MaxCompletionLength = cmp.Or(s.MaxCompletionLength, trained.MaxCompletionLength)
	s.BaseModel = cmp.Or(s.BaseModel, trained.BaseModel)
	if s.Graders == nil {
		s.Graders = trained.Graders
	}
	if s.InitFrom == "" && trained.TaskType.ComparesAnswers() {
		s = s.WithMethod(trained)
		s.InitFrom, s.InitSHA256, s.Seed = trained.InitFrom, trained.InitSHA256, trained.Seed
	}
	return s
}

// objective returns the settings of the data that the model is being evaluated on, with the defaults of its task.
func (m *Model) objective() job.Spec {
	spec := m.data.spec
	spec.SetTask(m.Task)
	spec.ChatTemplate = m.network.ChatTemplate
	return spec
}

// Start returns the language model that the data's recipe, or else the model's run, has at step 0. It is closed with m.
func (m *Model) Start(ctx context.Context, d *Data) (*Model, error) {
	start, err := m.forData(d)
	if err != nil {
		return nil, job.BadInput(err)
	}
	spec, own := start.objective(), start.network
	if spec.BaseModel == "" && spec.InitFrom == "" {
		m.loader.env.Emit(run.Warning{Text: m.Name + " is not in a run's directory, so its base model is the reference; " +
			"if it was trained with init_from or another beta, set these keys"})
	}
	base := own.Base
	if name := cmp.Or(spec.BaseModel, m.BaseName); m.IsFull && name != "" {
		if d.spec.TaskType == "" { // a file has no such key
			spec = spec.WithBaseBits(m.BaseBits)
		}
		base, err = m.loader.openBase(ctx, name, spec.BaseBits())
	}
	if err == nil {
		err = m.loader.env.Locate(ctx, &spec.InitFrom)
	}
	if err == nil {
		start.network, err = base.AtStart(model.SettingsOf(spec))
	}
	if err != nil {
		return nil, job.BadInput(fmt.Errorf("%s: %w", startName, err))
	}
	start.network.Input, start.network.ChatTemplate = own.Input, cmp.Or(own.ChatTemplate, own.Tokenizer().ChatTemplate())
	start.Name, start.isStart = startName, true
	return start, nil
}

// besideUntuned returns the baseline of a result that has one. A lead in the task's usual metric shows learning.
func (r *Result) besideUntuned() (trivial, bool) {
	t := trivial{name: untunedName, result: r.Untuned, evidence: r.Task.Metrics()[:1]}
	if r.Untuned != nil && r.Untuned.Model == startName {
		t.name = startName
	}
	return t, r.Untuned != nil
}

// tokenizeGroups leaves out the outcomes that have no group of at most limit tokens, and returns the groups of the others.
func (m *Model) tokenizeGroups(ctx context.Context, r *Result, limit int) (groups []shard.Example, _ error) {
	outcomes := r.measured()
	examples := make([]schema.Example, len(outcomes))
	for i, o := range outcomes {
		examples[i] = o.Example
	}
	tokens, err := newLossMeter(m).tokenize(ctx, examples)
	for i, t := range tokens {
		outcomes[i].LeftOut = t.LeftOut
		if t.LeftOut == "" && len(t.Rows[0].Tokens) > limit {
			outcomes[i].LeftOut = fmt.Sprintf("longer than %d tokens", limit)
		} else {
			groups = append(groups, t.Rows...)
		}
	}
	return groups, job.BadInput(err)
}

// addMeans adds the scores that are means over the examples.
func (r *Result) addMeans(s *metrics.Scores) {
	outcomes := r.measured()
	for key := range outcomes[0].means {
		sum := 0.0
		for _, o := range outcomes {
			sum += o.means[key]
		}
		s.Values.Set(key, sum/float64(len(outcomes)))
	}
}

// meanFields returns what an outcome with means adds to its record in a Table.
func (o Outcome) meanFields(task tasks.Task) (all []newField) {
	if o.Answered {
		all = o.Prediction.fields(task, nil)
	}
	for _, key := range slices.Sorted(maps.Keys(o.means)) {
		all = append(all, newField{key, rounded(o.means[key])})
	}
	return all
}
