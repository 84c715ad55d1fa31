package infer

import (
	"context"
	"slices"
	"strings"

	"carillon/internal/model/decoding"
	"carillon/job"
)

// Tokens returns the tokens that the model reads for a request.
func (r Request) Tokens() ([]int32, error) {
	p, err := r.prompt(0, GenerationConfig{})
	return p.tokens, err
}

// Fit says how closely a text matches a model's greedy output.
type Fit struct {
	Fits   bool    `json:"fits"`
	Tokens int     `json:"tokens"`             // that fit
	Gap    float64 `json:"gap"`                // the largest distance of one of their logits from the best
	Wanted string  `json:"expected,omitempty"` // if it does not fit: the text of those tokens and of the model's next one
}

// Follow checks whether texts, one for each request to this model, could be its greedy answers in an engine that
// rounds differently: each of their first n tokens must have a logit within margin of the best one. The model reads
// the tokens of the text, not its own choices, so the check continues after a near tie. A text may end only where the
// model does.
func (a *Model) Follow(ctx context.Context, requests []Request, texts []string, n int, margin float64) (fits []Fit, err error) {
	prompts := make([]prompt, len(requests))
	all := make([]follower, len(requests))
	for i, r := range requests {
		if prompts[i], err = r.prompt(i, GenerationConfig{}); err != nil {
			return nil, err
		}
		all[i] = follower{Fit: Fit{Fits: true}, model: a, text: valid(texts[i]), stops: prompts[i].stops, margin: margin}
		all[i].reasoning = prompts[i].reasoning
	}
	choose := func(i int, logits []float32) int32 { return all[i].next(logits) }
	_, err = a.generate(ctx, prompts, GenerationConfig{MaxNewTokens: n, choose: choose})
	for _, f := range all {
		fits = append(fits, f.Fit)
	}
	return fits, err
}

// follower chooses the tokens that spell a text.
type follower struct {
	Fit
	model  *Model
	text   string
	stops  []int32 // as in prompt
	margin float64
	chosen []int32

	reasoning job.ReasoningTags // as in prompt
}

func (f *follower) next(logits []float32) int32 {
	best := int32(decoding.Argmax(logits))
	if !f.Fits {
		return best
	}
	token, ok := f.choose(logits, logits[best])
	if !ok {
		f.Fits, f.Wanted = false, f.with(best)
		return best
	}
	f.chosen = append(f.chosen, token)
	f.Tokens++
	f.Gap = max(f.Gap, float64(logits[best]-logits[token]))
	return token
}

// choose returns the token within the margin that continues the text best; of equal ones the likeliest.
func (f *follower) choose(logits []float32, top float32) (token int32, ok bool) {
	most := 0
	for id, logit := range logits {
		if float64(top-logit) > f.margin {
			continue
		}
		if match := f.match(int32(id)); match > most || match == most && logit > logits[token] {
			token = int32(id)
			most = match
		}
	}
	return token, most > 0
}

// match is 0 if a token does not continue the text. It is higher for one that spells more of it, and spells it exactly.
func (f *follower) match(token int32) int {
	spelled := f.with(token)
	switch whole := strings.TrimRight(spelled, "\uFFFD"); { // a token may end within a character
	case slices.Contains(f.stops, token):
		if visible(f.spell(f.chosen)) != visible(f.text) {
			return 0
		}
		return 2 + len(f.text)
	case strings.HasPrefix(f.text, whole):
		return 2 + len(whole)
	case strings.HasPrefix(visible(f.text), visible(spelled)):
		return 1
	}
	return 0
}

// with returns the text of the chosen tokens and one more.
func (f *follower) with(token int32) string {
	return valid(f.spell(append(slices.Clip(f.chosen), token)))
}

// spell decodes tokens. If the opening tag of the reasoning is a special token and a word, it leaves out that word too.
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

// valid replaces each byte that is not part of a character by U+FFFD, as JSON does.
func valid(text string) string { return string([]rune(text)) }

var unseen = strings.NewReplacer("<think>", "", "</think>", "", "\uFFFD", "")

// visible returns a text without what servers trim or take out: white space, and the tags around reasoning.
func visible(text string) string {
	return strings.Join(strings.Fields(unseen.Replace(valid(text))), "")
}
