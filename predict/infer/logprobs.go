package infer

import (
	"cmp"
	"context"
	"math"
	"slices"
	"unicode/utf8"

	"carillon/internal/strictmath"
)

// Logprob is a token with the natural logarithm of its probability, before temperature and penalties.
type Logprob struct {
	Token   string    // the token's text
	Logprob float64   // NaN for the first token of a prompt
	Top     []Logprob // the most probable tokens at this position, best first
}

// logprobOf returns a token's Logprob, given the logits of the whole vocabulary. top is the number of most
// probable tokens to list in Logprob.Top.
func (a *Model) logprobOf(token int32, logits []float32, top int) Logprob {
	largest := float64(slices.Max(logits))
	sum := 0.0
	var best []int32
	for id, x := range logits {
		sum += strictmath.Exp(float64(x) - largest)

		isAmongBest := len(best) < top || (top > 0 && x > logits[best[top-1]])
		if isAmongBest {
			best = append(best, int32(id))
			slices.SortStableFunc(best, func(i, j int32) int { return cmp.Compare(logits[j], logits[i]) })
			best = best[:min(top, len(best))]
		}
	}

	logprob := func(id int32) Logprob {
		return Logprob{Token: a.tokenText(id), Logprob: float64(logits[id]) - largest - strictmath.Log(sum)}
	}

	l := logprob(token)
	for _, id := range best {
		l.Top = append(l.Top, logprob(id))
	}
	return l
}

// tokenText returns a token's text as it appears in the middle of a text. Decoded alone, a SentencePiece token
// would lose its leading space. To detect that, tokenText decodes two copies and looks for a space between them.
func (a *Model) tokenText(id int32) string {
	alone := a.tok.Decode([]int32{id})
	twice := a.tok.Decode([]int32{id, id})
	if twice == alone+" "+alone {
		return " " + alone
	}
	return alone
}

// Echo returns the prompt of a request in the form of an Answer, like the echo option of OpenAI's completions API.
// If config.Logprobs is set, the Answer includes the Logprob of each token of the prompt.
func (r Request) Echo(ctx context.Context, config GenerationConfig) (Answer, error) {
	a := r.Model
	p, err := r.prompt(0, config)
	if err != nil {
		return Answer{}, err
	}

	echo := Answer{Text: cmp.Or(r.Prompt, a.tok.Decode(p.tokens)), PromptTokens: len(p.tokens), Cut: true}
	if !config.Logprobs {
		return echo, nil
	}
	if a.isSeq2Seq() {
		return Answer{}, &PromptError{Reason: "has no log-probabilities, because an encoder reads it"}
	}

	session, err := a.Session()
	if err != nil {
		return Answer{}, err
	}

	echo.Logprobs = []Logprob{{Token: a.tokenText(p.tokens[0]), Logprob: math.NaN()}}
	err = session.EachLogits(p.tokens, a.yield(ctx), func(position int, logits []float32) {
		if position+1 < len(p.tokens) {
			echo.Logprobs = append(echo.Logprobs, a.logprobOf(p.tokens[position+1], logits, config.TopLogprobs))
		}
	})
	return echo, err
}

// TextOffsets returns the index of the character at which each token of Logprobs begins. A token that begins in
// the middle of a UTF-8 character gets the index of that character.
func (a Answer) TextOffsets() (offsets []int) {
	begun := 0 // the number of characters that have begun so far
	for _, l := range a.Logprobs {
		if l.Token == "" || utf8.RuneStart(l.Token[0]) {
			offsets = append(offsets, begun)
		} else {
			offsets = append(offsets, max(0, begun-1))
		}

		for _, b := range []byte(l.Token) {
			if utf8.RuneStart(b) {
				begun++
			}
		}
	}
	return offsets
}
