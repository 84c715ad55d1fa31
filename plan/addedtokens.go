package plan

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"carillon/internal/tokenizer"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/model"
	"carillon/model/vocabulary"
	"carillon/nn"
	"carillon/run"
)

// planTokens sees to it that the job can learn the tokens that its base model does not know: the new ones, and the untrained ones
// that have a loss. LoRA gets trainable rows for them. Any other job that leaves their embeddings frozen is refused.
func (p *Plan) planTokens(ctx context.Context, env run.Env, tok *tokenizer.Tokenizer) error {
	newTokens, err := vocabulary.NewTokens(p.Spec.BaseModel)
	if err != nil {
		return err
	}

	targets := p.addedTargets(tok)
	var untrained []int32
	for _, id := range slices.Sorted(maps.Keys(targets)) {
		cannot, err := p.cannotLearnToken(ctx, env, id)
		if err != nil {
			return err
		}
		if cannot {
			untrained = append(untrained, id)
		}
	}

	if p.choosesTokenRows() {
		err = p.trainTokenRows(ctx, tok, slices.Concat(untrained, newTokens))
	} else {
		err = p.checkTokensLearnable(tok, newTokens, untrained, targets)
	}
	if err != nil {
		return err
	}
	return p.noteSpecialTargets(ctx, tok, slices.Sorted(maps.Keys(targets)))
}

// choosesTokenRows reports whether the plan may add rows to lora.trainable_token_indices.
func (p *Plan) choosesTokenRows() bool {
	if p.Spec.LoRA == nil || p.Spec.InitFrom != "" || p.Recipe.Has("lora.trainable_token_indices") {
		return false
	}

	traits := model.Traits(p.Spec.BaseModel)
	settings := model.SettingsOf(p.Spec)
	return !settings.ChangesModule(traits.Table) && !settings.ChangesModule(traits.LMHead)
}

// trainTokenRows makes the rows of some tokens trainable: in the embeddings, and in a head that has its own weight.
func (p *Plan) trainTokenRows(ctx context.Context, tok *tokenizer.Tokenizer, tokens []int32) error {
	if len(tokens) == 0 {
		return nil
	}

	slices.Sort(tokens)
	tokens = slices.Compact(tokens)

	var ids []int
	for _, id := range tokens {
		ids = append(ids, int(id))
	}

	traits := model.Traits(p.Spec.BaseModel)
	p.facts.Base.TokenRows = map[string][]int{nn.LastModule(traits.Table): ids}
	if !traits.Tied && p.Spec.TaskType.PredictsTokens() {
		p.facts.Base.TokenRows[nn.LastModule(traits.LMHead)] = ids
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
	case p.Spec.LoRA != nil:
		fix = fmt.Sprintf("set lora.modules_to_save: [%s, %s], or name these modules in no key of lora, to train only those rows",
			nn.LastModule(traits.Table), nn.LastModule(traits.LMHead))
	case p.Spec.UnfrozenParameters != nil:
		fix = fmt.Sprintf("add %s and %s to unfrozen_parameters", nn.LastModule(traits.Table), nn.LastModule(traits.LMHead))
	}

	if len(untrained) > 0 {
		return fmt.Errorf("%s: the base model has never learned the added tokens %s, and this job leaves their embeddings frozen: %s",
			targets[untrained[0]], quoteTokens(tok, untrained), fix)
	}

	frozen := slices.DeleteFunc(newTokens, func(id int32) bool {
		pad, hasPad := tok.PAD()
		return settings.TrainsToken(traits.Table, id) || (hasPad && id == pad)
	})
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
			"to see and to score them, use ordinary tokens, which the key tokens adds", metrics.QuoteSome(names)))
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
