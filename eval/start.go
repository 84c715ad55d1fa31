package eval

import (
	"context"
	"fmt"

	"carillon/job"
	"carillon/metrics"
	"carillon/predict"
	"carillon/run"
	"carillon/shard"
)

// This file has the code that the scorers of the preference tasks and of GRPO share.

const startName = "the model at step 0"

// Start rebuilds the language model as it was before the first training step. It uses the data's recipe if there is
// one, and otherwise the settings of m's run. Closing m also closes the returned model.
func Start(ctx context.Context, m *predict.Model, d *Data) (*predict.Model, error) {
	start, err := forData(m, d)
	if err != nil {
		return nil, job.BadInput(err)
	}

	s := d.settingsFor(start.Task)
	if s.BaseModel == "" && s.InitFrom == "" {
		m.Env().Emit(run.Warning{Text: m.Name + " is not in a run's directory, so its base model is the reference; " +
			"if it was trained with init_from, set that key"})
	}

	trained := start.Network
	if start.Network, err = predict.NetworkAtStart(ctx, m, trained.Base, s, d.hasRecipe()); err != nil {
		return nil, job.BadInput(fmt.Errorf("%s: %w", startName, err))
	}

	start.Network.Input = trained.PortableInput()
	start.Input = start.Network.Input
	start.Name = startName
	start.AtStepZero = true

	return start, nil
}

// untunedBaseline returns the untuned model as the trivial baseline, and false if that model was not evaluated.
func untunedBaseline(r *Result) (trivial, bool) {
	t := trivial{name: untunedName, result: r.Untuned, evidence: r.Task.Metrics()[:1]}
	if r.Untuned != nil && r.Untuned.atStepZero {
		t.name = startName
	}
	return t, r.Untuned != nil
}

// tokenizeGroups tokenizes the prompt and the answers of each outcome in r.measured(). It sets LeftOut for those that need
// more than limit tokens, so the returned examples correspond to r.measured() after the call.
func (m subject) tokenizeGroups(ctx context.Context, r *Result, limit int) ([]shard.Example, error) {
	groups, leftOut, err := predict.TokenizeGroups(ctx, m.Model, r.examples(), limit)
	if err != nil {
		return nil, err
	}

	r.leaveOut(leftOut)
	return groups, nil
}

// addMeans adds the scores that are means over the examples.
func addMeans(r *Result, s *metrics.Scores) {
	outcomes := r.measured()
	for key := range outcomes[0].means {
		sum := 0.0
		for _, o := range outcomes {
			sum += o.means[key]
		}
		s.Values.Set(key, sum/float64(len(outcomes)))
	}
}
