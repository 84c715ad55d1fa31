package plan

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"carillon/internal/tokenizer"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/model"
	"carillon/run"
)

// checkAddedTokens returns an error if the job has a loss on an added token that its model could never generate.
func (p *Plan) checkAddedTokens(ctx context.Context, env run.Env, tok *tokenizer.Tokenizer) error {
	if !p.Spec.TaskType.PredictsTokens() {
		return nil
	}

	var names []string
	var first string
	targets := p.addedTargets(tok)
	for _, id := range slices.Sorted(maps.Keys(targets)) {
		cannot, err := p.cannotLearnToken(ctx, env, id)
		if err != nil {
			return err
		}
		if cannot {
			names = append(names, tok.Token(id))
			first = cmp.Or(first, targets[id])
		}
	}
	if names == nil {
		return p.noteSpecialTargets(ctx, tok, slices.Sorted(maps.Keys(targets)))
	}

	traits := model.Traits(p.Spec.BaseModel)
	fix := fmt.Sprintf("lora.modules_to_save: [%s, %s]", traits.Table[strings.LastIndex(traits.Table, ".")+1:], traits.LMHead)
	if p.Spec.LoRA == nil {
		fix = "method: lora and " + fix
	}

	return fmt.Errorf("%s: the base model has never learned the added tokens %s, and this job leaves their embeddings frozen: "+
		"set %s, or train all weights", first, metrics.QuoteSome(names), fix)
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
			"to see and to score them, add them to the base model as ordinary tokens (add_tokens)", metrics.QuoteSome(names)))
	}
	return err
}

// addedTargets returns the added tokens that have a loss in training, each with the first record that has it. As in hasUntrainedEnd,
// the EOS token is assumed to be trained.
func (p *Plan) addedTargets(tok *tokenizer.Tokenizer) map[int32]string {
	task := p.Spec.TaskType
	eos, _ := tok.EOS()
	unknown, _ := tok.UNK() // It has its own warning.

	targets := p.tokenized.AddedTargets()
	maps.DeleteFunc(targets, func(id int32, _ string) bool {
		// The BOS token of a text is never predicted, and masking spares special tokens.
		isMarkup := tok.IsSpecial(id) && (task == tasks.MaskedLM || tok.Token(id) == tok.SpecialText("bos_token"))
		return id == eos || id == unknown || isMarkup
	})
	return targets
}
