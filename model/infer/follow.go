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
	Tokens int     `json:"tokens"`             // the number of tokens that fit
	Gap    float64 `json:"gap"`                // the largest distance of such a token's logit from the best logit
	Wanted string  `json:"expected,omitempty"` // after a mismatch: the text so far, with the model's next token
}

// Follow checks whether texts, one per request, could be this model's greedy answers in an inference engine that
// rounds differently. Each of a text's first n tokens must have a logit within margin of the best logit. The model
// is fed the tokens of the text (teacher forcing), so the check continues after a near tie. A text may end only
// where the model would end it.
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

// follower chooses the tokens that spell a text.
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
		f.Wanted = f.with(best)
		return best
	}

	f.chosen = append(f.chosen, token)
	f.Tokens++
	f.Gap = max(f.Gap, float64(logits[best]-logits[token]))
	return token
}

// choose returns the token within the margin that continues the text best. A tie goes to the higher logit.
func (f *follower) choose(logits []float32, top float32) (token int32, ok bool) {
	most := 0
	for id, logit := range logits {
		if float64(top-logit) > f.margin {
			continue
		}

		match := f.match(int32(id))
		winsTie := match == most && logit > logits[token]
		if match > most || winsTie {
			token = int32(id)
			most = match
		}
	}
	return token, most > 0
}

// match scores how well a token continues the text. The score is 0 for a mismatch, and 1 if only the visible
// characters match. An exact match scores higher, the more of the text it covers.
func (f *follower) match(token int32) int {
	spelled := f.with(token)

	// A token may end in the middle of a character.
	whole := strings.TrimRight(spelled, "\uFFFD")

	switch {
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

// spell decodes tokens without the special ones. If the reasoning's opening tag consists of a special token and a
// word, spell removes that word too.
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

// visible removes what servers may strip from a text: white space, broken characters and the reasoning tags.
func visible(text string) string {
	return strings.Join(strings.Fields(unseen.Replace(valid(text))), "")
}
