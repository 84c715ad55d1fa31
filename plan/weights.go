package plan

import (
	"context"
	"errors"
	"fmt"

	"carillon/internal/safetensors"
	"carillon/model"
	"carillon/run"
)

// With Env.DeferWeights, the base model's directory may have only the headers of its weights. This file fetches what planning needs
// beyond them, so that the plan is the same as with the weights.

// withWeightsIfNeeded calls makePlan, and calls it again without DeferWeights if it needs whole tensors. That is rare: it has to
// compare a tied head, or an adapter's copy of the embeddings, with the base model's embeddings.
func withWeightsIfNeeded(env run.Env, makePlan func(run.Env) (*Plan, error)) (*Plan, error) {
	p, err := makePlan(env)

	missing, ok := errors.AsType[*safetensors.MissingError](err)
	if !ok || !env.DeferWeights {
		return p, err
	}

	env.Note(fmt.Sprintf("planning needs the base model's weights, to compare its tensor %s with a copy", missing.Tensor))
	env.DeferWeights = false
	return makePlan(env)
}

// withRows calls read, and fetches the rows of the base model's weights that it misses.
func withRows[T any](ctx context.Context, env run.Env, read func() (T, error)) (T, error) {
	result, err := read()

	missing, ok := errors.AsType[*safetensors.MissingError](err)
	if !ok {
		return result, err
	}

	if err := env.Hub().FetchRows(ctx, missing); err != nil {
		return result, err
	}
	return read()
}

func (p *Plan) cannotLearnToken(ctx context.Context, env run.Env, token int32) (bool, error) {
	return withRows(ctx, env, func() (bool, error) { return model.CannotLearnToken(model.SettingsOf(p.Spec), token) })
}

// WithWeights returns p if its base model's weights are on this machine. Otherwise it downloads them, and returns a copy of p.
func (p *Plan) WithWeights(ctx context.Context, env run.Env) (*Plan, error) {
	if p.Spec.BaseModel == "" || safetensors.MissingBytes(p.Spec.BaseModel) == 0 {
		return p, nil
	}

	complete := *p
	if err := env.Locate(ctx, &complete.facts.Base.Dir); err != nil {
		return nil, err
	}
	return complete.With()
}
