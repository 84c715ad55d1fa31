package trial

import (
	"context"
	"encoding/json"
	"fmt"

	"carillon"
	"carillon/eval"
	"carillon/predict"
)

// Untuned evaluates a plan's base model, before any fine-tuning, on the plan's validation set. The result is cached,
// and shared by plans that differ only in settings that do not affect it, such as the learning rate.
func (s *Series) Untuned(ctx context.Context, p *carillon.Plan) (*carillon.Result, error) {
	spec := s.scoring(p)
	key, err := json.Marshal([]any{
		spec.BaseModel, spec.BaseBits(), spec.Fold, spec.Input, p.Report().ValidationTokens,
		spec.TaskType, spec.Scoring, spec.Temperature, spec.Pooling,
	})
	if err != nil {
		return nil, err
	}
	if known := s.untuned[string(key)]; known != nil {
		return known, nil
	}

	r, err := s.Evaluate(ctx, p, spec.BaseModel, eval.Options{})
	if err != nil {
		return nil, fmt.Errorf("the untuned base model: %w", err)
	}
	s.untuned[string(key)] = r
	return r, nil
}

// addUntuned stores the base model's evaluation in outcomes.Untuned, as a baseline. It does nothing if the base
// model cannot do the task without training, or if the job starts from random weights.
func (s *Series) addUntuned(ctx context.Context, p *carillon.Plan, outcomes *carillon.Result) (err error) {
	if predict.StartsTrained(p.Spec.TaskType, p.Spec.BaseModel) && !p.Spec.ReinitWeights {
		outcomes.Untuned, err = s.Untuned(ctx, p)
	}
	return err
}
