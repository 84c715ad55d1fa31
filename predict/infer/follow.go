package infer

import (
	"context"
	"slices"
	"strings"

	"carillon/job"
	"carillon/model/decoding"
)

// Tokens returns the tokens that the model reads for a request.
func (r Request) Tokens() ([]int32, error) {
	p, err := r.prompt(0, GenerationConfig{})
	return p.tokens, err
}

// Fit says how closely a text matches a model's greedy output.
type Fit struct {
	Fits   bool    `json:"fits"`
	Tokens int     `json:"tokens"`             // the number of leading tokens that match
	Gap    float64 `json:"gap"`                // the maximum of (best logit - token's logit) over the matching tokens
	Wanted string  `json:"expected,omitempty"` // after a mismatch: the text so far, with the model's next token
}

// Follow verifies the greedy answers of a different inference engine, such as llama.cpp, against this model. texts
// holds that engine's answer to each request.
//
// Engines round differently, so they may break a near tie differently. Follow therefore feeds the model the text's
// own tokens (teacher forcing), and requires each of the first n to have a logit within margin of the best logit.
// Where a text ends, a stop token must be within the margin.
func (a *Model) Follow(ctx context.Context, requests []Request, texts []string, n int, margin float64) (fits []Fit, err error) {
	prompts := make([]prompt, len(requests))
	all := make([]follower, len(requests))
	for i, r := range requests {
		if prompts[i], err = r.prompt(i, GenerationConfig{}); err != nil {
			return nil, err
		}

		all[i] = follower{
			Fit:       Fit{Fits: true},
			model:     a,
			text:      valid(texts[i]),
			stops:     prompts[i].stops,
			margin:    margin,
			reasoning: prompts[i].reasoning,
		}
	}

	choose := func(i int, logits []float32) int32 { return all[i].next(logits) }
	_, err = a.generate(ctx, prompts, GenerationConfig{MaxNewTokens: n, choose: choose})

	for _, f := range all {
		fits = append(fits, f.Fit)
	}
	return fits, err
}

// follower replaces the sampler during Follow. At each step it picks the token that continues the given text.
type follower struct {
	Fit
	model  *Model
	text   string
	stops  []int32 // the stop tokens
	margin float64
	chosen []int32

	reasoning job.ReasoningTags // the tags around the model's reasoning
}

// next returns the token that continues the text, and updates Fit. After a mismatch it decodes greedily.
func (f *follower) next(logits []float32) int32 {
	best := int32(decoding.Argmax(logits))
	if !f.Fits {
		return best
	}

	token, ok := f.choose(logits, logits[best])
	if !ok {
		f.Fits = false
		f.Wanted = f.textWith(best)
		return best
	}

	f.chosen = append(f.chosen, token)
	f.Tokens++
	f.Gap = max(f.Gap, float64(logits[best]-logits[token]))
	return token
}

// choose returns the token with the best match score among those whose logit is within f.margin of bestLogit. A
// tie goes to the higher logit. ok is false if none of them continues the text.
func (f *follower) choose(logits []float32, bestLogit float32) (token int32, ok bool) {
	bestMatch := mismatch
	for id, logit := range logits {
		if float64(bestLogit-logit) > f.margin {
			continue
		}

		match := f.match(int32(id))
		winsTie := match == bestMatch && logit > logits[token]
		if match > bestMatch || winsTie {
			token = int32(id)
			bestMatch = match
		}
	}
	return token, bestMatch > mismatch
}

// These are the scores of follower.match.
const (
	mismatch     = 0
	visibleMatch = 1 // the texts match only if white space, broken characters and reasoning tags are ignored
	exactMatch   = 2 // the texts match byte for byte; the matched length is added, so that a longer token wins
)

// match scores how well a token continues the text. Higher is better.
func (f *follower) match(token int32) int {
	spelled := f.textWith(token)

	// A token may end in the middle of a UTF-8 character, so ignore an incomplete last character.
	whole := strings.TrimRight(spelled, "\uFFFD")

	switch {
	case slices.Contains(f.stops, token):
		if visible(f.spell(f.chosen)) != visible(f.text) {
			return mismatch
		}
		return exactMatch + len(f.text)
	case strings.HasPrefix(f.text, whole):
		return exactMatch + len(whole)
	case strings.HasPrefix(visible(f.text), visible(spelled)):
		return visibleMatch
	}
	return mismatch
}

// textWith decodes the tokens chosen so far, followed by token.
func (f *follower) textWith(token int32) string {
	return valid(f.spell(append(slices.Clip(f.chosen), token)))
}

// spell decodes tokens, and skips special tokens. Some models open their reasoning with a tag that consists of a
// special token followed by an ordinary word. If the tokens start with such a tag, spell drops the word too.
func (f *follower) spell(tokens []int32) string {
	tok := f.model.tok
	text := tok.DecodeText(tokens)
	if len(tokens) == 0 || !tok.IsSpecial(tokens[0]) {
		return text
	}

	if word, opens := strings.CutPrefix(f.reasoning.Open, tok.Token(tokens[0])); opens {
		return strings.TrimPrefix(text, word)
	}
	return text
}

// valid replaces each byte that is not valid UTF-8 by U+FFFD, as encoding/json does.
func valid(text string) string { return string([]rune(text)) }

var unseen = strings.NewReplacer("<think>", "", "</think>", "", "\uFFFD", "")

// visible removes what servers may strip from a text: white space, broken characters and the reasoning tags.
func visible(text string) string {
	return strings.Join(strings.Fields(unseen.Replace(valid(text))), "")
}
