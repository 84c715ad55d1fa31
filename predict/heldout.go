package predict

import (
	"context"
	"errors"
	"iter"
	"math"

	"carillon/data/tokenizer"
	"carillon/job"
	"carillon/model/infer"
	"carillon/shard"
)

// Answered is a held-out example with the model's answer.
type Answered struct {
	Prompt    string `json:"prompt"`
	Reference string `json:"reference"` // the answer in the data
	Answer    string `json:"answer"`
}

// HeldOut lets a model answer the first n held-out examples that have a prompt: of a conversation,
// its last message. Without config.MaxNewTokens an answer has at most as many tokens as the longest one of the
// data, if they fit.
func HeldOut(ctx context.Context, a *infer.Model, set *shard.Set, n int, config infer.GenerationConfig) ([]Answered, error) {
	all, err := answer(ctx, a, set, n, math.MaxInt, config)
	if err == nil && len(all) == 0 {
		err = errors.New("no held-out example has a prompt to answer")
	}
	return all, err
}

// Samples is HeldOut for a quick look: answers end after 64 tokens, and data without prompts gives none.
func Samples(ctx context.Context, a *infer.Model, set *shard.Set, n int) ([]Answered, error) {
	return answer(ctx, a, set, n, 64, infer.GenerationConfig{})
}

// answer is HeldOut with a limit of the default length.
func answer(ctx context.Context, a *infer.Model, set *shard.Set, n, mostTokens int, config infer.GenerationConfig) ([]Answered, error) {
	session, err := a.Session()
	if err != nil {
		return nil, err
	}
	tok, seq2seq := a.Tokenizer(), session.Task() == job.Seq2SeqLM
	var all []Answered
	var prompts []infer.Prompt
	longest, longestPrompt := 0, 0
	for x := range heldOutExamples(set) {
		if len(prompts) == n {
			break
		}
		p, reference := split(tok, x, seq2seq)
		if len(p.Tokens) == 0 {
			continue
		}
		prompts = append(prompts, p)
		longest, longestPrompt = max(longest, min(len(reference), mostTokens)), max(longestPrompt, len(p.Tokens))
		all = append(all, Answered{Prompt: tok.DecodeText(p.Tokens), Reference: tok.DecodeText(reference)})
	}
	if len(all) == 0 {
		return nil, nil
	}
	if config.MaxNewTokens == 0 {
		config.MaxNewTokens = longest
		if !seq2seq {
			config.MaxNewTokens = max(1, min(longest, session.Context()-longestPrompt))
		}
	}
	answers, err := a.GeneratePrompts(ctx, prompts, config)
	for i, answer := range answers {
		all[i].Answer = answer.Text
	}
	return all, err
}

// heldOutExamples returns a language model's held-out examples, those of a packed row one by one.
func heldOutExamples(set *shard.Set) iter.Seq[shard.Example] {
	return func(yield func(shard.Example) bool) {
		for i := range set.HeldOutLen() {
			for _, x := range unpack(set.EvalExample(i)) {
				if !yield(x) {
					return
				}
			}
		}
	}
}

func unpack(row shard.Example) (all []shard.Example) {
	if len(row.Starts) == 0 || len(row.Labels) != len(row.Tokens) {
		return []shard.Example{row}
	}
	from := int32(0)
	for _, to := range append(row.Starts, int32(len(row.Tokens))) {
		all, from = append(all, shard.Example{Tokens: row.Tokens[from:to], Labels: row.Labels[from:to]}), to
	}
	return all
}

// split divides an example into the prompt and its last answer.
func split(tok *tokenizer.Tokenizer, x shard.Example, seq2seq bool) (p infer.Prompt, answer []int32) {
	if seq2seq {
		return infer.Prompt{Tokens: x.Tokens, End: -1}, x.Labels
	}
	if x.Labels == nil {
		return infer.Prompt{}, nil // plain text
	}
	end := len(x.Labels)
	for end > 0 && x.Labels[end-1] == shard.Ignore {
		end--
	}
	start := end
	for start > 0 && x.Labels[start-1] != shard.Ignore {
		start--
	}
	p = infer.Prompt{Tokens: x.Tokens[:start], End: -1}
	if end > start && tok.DecodeText(x.Tokens[end-1:end]) == "" { // it ends each answer of a conversation
		p.End = x.Tokens[end-1]
	}
	return p, x.Tokens[start:end]
}
