package eval

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"carillon/internal/data/schema"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/model"
	"carillon/model/infer"
	"carillon/run"
	"carillon/shard"
)

// This file has what the tasks that compare answers share.

const startName = "the model at step 0"

// Start returns the language model that the data's recipe, or else the model's run, has at step 0. It is closed with m.
func (m *Model) Start(ctx context.Context, d *Data) (*Model, error) {
	start, err := m.forData(d)
	if err != nil {
		return nil, job.BadInput(err)
	}

	s := start.dataSettings()
	if s.BaseModel == "" && s.InitFrom == "" {
		m.loader.env.Emit(run.Warning{Text: m.Name + " is not in a run's directory, so its base model is the reference; " +
			"if it was trained with init_from or another beta, set these keys"})
	}

	own := start.network
	if start.network, err = m.networkAtStart(ctx, own.Base, s, d.hasRecipe()); err != nil {
		return nil, job.BadInput(fmt.Errorf("%s: %w", startName, err))
	}

	start.network.Input = own.PortableInput()
	start.Input = start.network.Input
	start.Name = startName
	start.isStart = true

	return start, nil
}

// networkAtStart returns the network at step 0. An adapter shares its base with it, and a full model opens its base model.
func (m *Model) networkAtStart(ctx context.Context, base *infer.Base, s model.Settings, hasRecipe bool) (_ *infer.Model, err error) {
	if name := cmp.Or(s.BaseModel, m.BaseName); m.IsFull && name != "" {
		bits := m.BaseBits // a file has no such key
		if hasRecipe {
			bits = s.BaseBits()
		}

		if base, err = m.loader.openBase(ctx, name, bits); err != nil {
			return nil, err
		}
	}

	if err := m.loader.env.Locate(ctx, &s.InitFrom); err != nil {
		return nil, err
	}

	return base.AtStart(s)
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
		all = append(all, newField{name: key, value: rounded(o.means[key])})
	}
	return all
}
