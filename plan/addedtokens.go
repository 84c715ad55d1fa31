package plan

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"carillon/internal/hub"
	"carillon/internal/safetensors"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/model"
	"carillon/model/vocabulary"
	"carillon/nn"
	"carillon/run"
)

// extendBase replaces the base model by one with the recipe's tokens.
func (p *Plan) extendBase(ctx context.Context, env run.Env) error {
	dir := p.facts.Base.Dir
	extended, err := vocabulary.Extend(ctx, dir, p.Spec.AddedTokens)
	if err != nil || extended == dir {
		return err
	}

	// The embeddings can only be resized where the weights are. A preview does without them.
	if safetensors.MissingBytes(dir) > 0 && !p.weightsOptional {
		env.Note("the recipe changes the tokenizer, so this machine needs the base model's weights")
		if err := env.Locate(ctx, &dir); err != nil {
			return err
		}
		if extended, err = vocabulary.Extend(ctx, dir, p.Spec.AddedTokens); err != nil {
			return err
		}
	}

	p.facts.Base.Dir = extended
	return nil
}

// checkTokensOfAdapter returns an error if the recipe adds other tokens than those that the init_from adapter was trained with.
func (p *Plan) checkTokensOfAdapter(ctx context.Context, theirs job.AddedTokens) error {
	ours := p.Spec.AddedTokens
	if ours.Equal(theirs) {
		return nil
	}

	// The lists may differ only in tokens that the base model has anyway.
	if dir, err := vocabulary.Extend(ctx, hub.Unextended(p.Spec.BaseModel), theirs); err != nil || dir == p.Spec.BaseModel {
		return err
	}
	return fmt.Errorf("init_from: the adapter was trained with the tokens %s, and the recipe has %s; remove tokens and special_tokens, "+
		"or merge the adapter and use the result as base_model", job.Canonical(theirs), job.Canonical(ours))
}

// planTokens makes sure that the job can learn the tokens that its base model does not know: the new ones, and the untrained ones
// that have a loss. LoRA gets them as trainable tokens. A job that leaves their embeddings frozen is refused.
func (p *Plan) planTokens(ctx context.Context, env run.Env, tok *tokenizer.Tokenizer) error {
	newTokens, err := vocabulary.NewTokens(p.Spec.BaseModel)
	if err != nil {
		return err
	}

	// The model never reads or writes a token that is only for padding.
	pad, hasPad := tok.PAD()
	newTokens = slices.DeleteFunc(newTokens, func(id int32) bool { return hasPad && id == pad && !slices.Contains(tok.StopTokens(), id) })

	if len(newTokens) > 0 && p.Spec.TaskType == tasks.GRPO && p.Spec.InitFrom == "" {
		return fmt.Errorf("GRPO cannot reward the new tokens %s, because the model never samples them; "+
			"first teach them with a supervised job, and start from its result", quoteTokens(tok, newTokens))
	}

	targets := p.addedTargets(tok)
	ids := slices.Sorted(maps.Keys(targets))
	untrained, err := p.unlearnable(ctx, env, ids)
	if err != nil {
		return err
	}

	reserved, err := p.reservedTokens(ctx, env, tok)
	if err != nil {
		return err
	}

	toLearn := slices.Compact(slices.Sorted(slices.Values(slices.Concat(untrained, reserved, newTokens))))
	if err := p.noteNewTokens(ctx, env, toLearn); err != nil {
		return err
	}

	if p.choosesTrainableTokens() {
		if err := p.addTrainableTokens(ctx, tok, toLearn); err != nil {
			return err
		}

		// A fork keeps its parent's trainable tokens, so some may still be frozen.
		if untrained, err = p.unlearnable(ctx, env, untrained); err != nil {
			return err
		}
	}

	if err := p.checkTokensLearnable(tok, newTokens, untrained, targets); err != nil {
		return err
	}
	return p.noteSpecialTargets(ctx, tok, ids)
}

// reservedTokens returns those of the recipe's tokens and additional special tokens that the base model has, but never learned.
func (p *Plan) reservedTokens(ctx context.Context, env run.Env, tok *tokenizer.Tokenizer) (ids []int32, _ error) {
	for _, text := range slices.Concat(p.Spec.Tokens, p.Spec.SpecialTokens[job.AdditionalSpecialTokens]) {
		id, ok := tok.ID(text)
		if !ok {
			continue
		}

		isUntrained, err := withRows(ctx, env, func() (bool, error) { return model.IsUntrainedToken(p.Spec.BaseModel, id) })
		if err != nil {
			return nil, err
		}
		if isUntrained {
			ids = append(ids, id)
		}
	}
	return ids, nil
}

// noteNewTokens records the tokens that get their own start and learning rate, and what the default of that rate depends on.
func (p *Plan) noteNewTokens(ctx context.Context, env run.Env, tokens []int32) (err error) {
	// An adapter has learned its tokens, and to random weights all tokens are equally new.
	if len(tokens) == 0 || p.Spec.InitFrom != "" || p.Spec.ReinitWeights {
		if p.Spec.TokenLearningRate > 0 && p.parent == nil {
			p.warn("token_learning_rate has no effect, because the job has no new tokens to learn")
		}
		return nil
	}

	if p.facts.Base.NewTokens, err = vocabulary.WithPieces(p.Spec.BaseModel, tokens); err != nil {
		return err
	}

	p.facts.Base.TokenScale, err = withRows(ctx, env, func() (float64, error) { return model.TokenScale(p.Spec.BaseModel) })
	return err
}

// unlearnable returns those of some tokens that the job's model could never generate.
func (p *Plan) unlearnable(ctx context.Context, env run.Env, tokens []int32) (found []int32, _ error) {
	for _, id := range tokens {
		cannot, err := p.cannotLearnToken(ctx, env, id)
		if err != nil {
			return nil, err
		}
		if cannot {
			found = append(found, id)
		}
	}
	return found, nil
}

// choosesTrainableTokens reports whether the plan may add rows to lora.trainable_token_indices.
func (p *Plan) choosesTrainableTokens() bool {
	if p.Spec.LoRA == nil || p.Spec.InitFrom != "" || p.Recipe.Has("lora.trainable_token_indices") {
		return false
	}

	traits := model.Traits(p.Spec.BaseModel)
	settings := model.SettingsOf(p.Spec)
	return !settings.ChangesModule(traits.Table) && !settings.ChangesModule(traits.LMHead)
}

// addTrainableTokens makes the rows of some tokens trainable: in the embeddings, and in a head that has its own weight.
func (p *Plan) addTrainableTokens(ctx context.Context, tok *tokenizer.Tokenizer, tokens []int32) error {
	if len(tokens) == 0 {
		return nil
	}

	var ids []int
	for _, id := range tokens {
		ids = append(ids, int(id))
	}

	traits := model.Traits(p.Spec.BaseModel)
	p.facts.Base.TrainableTokens = map[string][]int{nn.LastModule(traits.Table): ids}
	if !traits.Tied && p.Spec.TaskType.PredictsTokens() {
		p.facts.Base.TrainableTokens[nn.LastModule(traits.LMHead)] = ids
	}

	if !traits.Tied && traits.EncoderDepth > 0 {
		p.warn("PEFT ignores the trainable tokens of an encoder-decoder model with an untied head: export a merged model for it")
	}

	p.notes = append(p.notes, "the base model has not learned "+quoteTokens(tok, tokens)+", so the adapter trains their embeddings too")
	if err := p.resolve(); err != nil {
		return err
	}
	return p.inspectBase(ctx)
}

// checkTokensLearnable returns an error if the job leaves the input embedding of a new token frozen, or if there are untrained tokens
// that it could never generate. targets has the first record with a loss on each token.
func (p *Plan) checkTokensLearnable(tok *tokenizer.Tokenizer, newTokens, untrained []int32, targets map[int32]string) error {
	traits := model.Traits(p.Spec.BaseModel)
	settings := model.SettingsOf(p.Spec)

	fix := "use method lora or full"
	switch {
	case p.Spec.InitFrom != "":
		fix = "merge the init_from adapter, and start from the merged model"
	case p.Spec.ForkFrom != "":
		fix = "start a new job instead of a fork"
	case p.Spec.LoRA != nil:
		fix = fmt.Sprintf("set lora.modules_to_save: [%s, %s], or remove both modules from all lora keys to train only these tokens",
			nn.LastModule(traits.Table), nn.LastModule(traits.LMHead))
	case p.Spec.UnfrozenParameters != nil:
		fix = fmt.Sprintf("add %s and %s to unfrozen_parameters", nn.LastModule(traits.Table), nn.LastModule(traits.LMHead))
	}

	if len(untrained) > 0 {
		return fmt.Errorf("%s: the base model has never learned the added tokens %s, and this job leaves their embeddings frozen: %s",
			targets[untrained[0]], quoteTokens(tok, untrained), fix)
	}

	frozen := slices.DeleteFunc(newTokens, func(id int32) bool { return settings.TrainsToken(traits.Table, id) })
	if len(frozen) > 0 {
		return fmt.Errorf("this job leaves the embeddings of the new tokens %s frozen: %s", quoteTokens(tok, frozen), fix)
	}
	return nil
}

func quoteTokens(tok *tokenizer.Tokenizer, ids []int32) string {
	var names []string
	for _, id := range ids {
		names = append(names, tok.Token(id))
	}
	return metrics.QuoteSome(names)
}

// noteSpecialTargets warns of special tokens that the records' own answers have, because no decoded answer will show them.
func (p *Plan) noteSpecialTargets(ctx context.Context, tok *tokenizer.Tokenizer, targets []int32) error {
	var special []string
	for _, id := range targets {
		if tok.IsSpecial(id) && !slices.Contains(tok.StopTokens(), id) {
			special = append(special, tok.Token(id))
		}
	}

	names, err := p.corpus.InAnswers(ctx, special)
	if len(names) > 0 {
		p.warn(fmt.Sprintf("the answers have the special tokens %s, which predict, eval and serve omit, as vLLM and llama.cpp do: "+
			"to see and to score them, use ordinary tokens instead (the recipe key tokens)", metrics.QuoteSome(names)))
	}
	return err
}

// addedTargets returns the added tokens that have a loss in training, each with the first record that has it.
func (p *Plan) addedTargets(tok *tokenizer.Tokenizer) map[int32]string {
	task := p.Spec.TaskType
	if !task.PredictsTokens() {
		return nil
	}

	eos, _ := tok.EOS()
	unknown, _ := tok.UNK() // It has its own warning.

	targets := p.tokenized.AddedTargets()
	maps.DeleteFunc(targets, func(id int32, _ string) bool {
		// The BOS token of a text is never predicted, and masking spares special tokens.
		isNeverPredicted := id == unknown || (tok.IsSpecial(id) && tok.Token(id) == tok.SpecialText("bos_token"))
		return (isNeverPredicted && id != eos) || (tok.IsSpecial(id) && task == tasks.MaskedLM)
	})
	return targets
}
