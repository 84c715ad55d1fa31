package decoding

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"carillon/internal/strictmath"
	"carillon/job/rng"
)

// Strategy says how the tokens of a text are chosen. The zero value always takes the most probable one.
type Strategy struct {
	// Temperature divides the logits, so a value below 1 favors probable tokens. 0 means greedy decoding.
	Temperature float64
	// TopK keeps only the k most probable tokens. 0 keeps all tokens.
	TopK int
	// TopP keeps the smallest set of most probable tokens whose probabilities add up to TopP. 0 and 1 keep all
	// tokens (Holtzman et al., 2020, https://arxiv.org/abs/1904.09751).
	TopP float64
	// RepetitionPenalty makes tokens that the text already contains less probable: it
	// divides their positive logits and multiplies negative ones. 0 and 1 mean no penalty
	// (Keskar et al., 2019, https://arxiv.org/abs/1909.05858).
	RepetitionPenalty float64
	// Seed makes sampling repeatable: the same seed, prompt index and text give the same
	// token.
	Seed uint64

	// NumBeams is the width of the beam search. The most probable text that it finds is
	// returned. 0 and 1 turn beam search off.
	NumBeams int
	// LengthPenalty is for beam search: the log-probability of a complete text is divided
	// by length^LengthPenalty, so that longer texts can compete. 0 turns it off. The default in transformers is 1.
	LengthPenalty float64
	// EarlyStopping says when beam search ends, as in transformers. Once NumBeams texts are complete, it ends:
	//   - "true": immediately.
	//   - "false" or "": when no unfinished text, scored at its current length, beats the worst complete text.
	//   - "never": when no unfinished text could beat the worst complete text at any length.
	EarlyStopping string
}

// Check returns an error if a setting is invalid.
func (p Strategy) Check() error {
	switch {
	case p.NumBeams < 0:
		return fmt.Errorf("num_beams %d: expected 1 (none) or more", p.NumBeams)
	case math.IsNaN(p.LengthPenalty) || math.IsInf(p.LengthPenalty, 0):
		return fmt.Errorf("length penalty %v: expected a number", p.LengthPenalty)
	case !slices.Contains([]string{"", "true", "false", "never"}, p.EarlyStopping):
		return fmt.Errorf("early stopping %q: expected true, false or never", p.EarlyStopping)
	case p.NumBeams > 1 && p.Temperature > 0:
		return fmt.Errorf("temperature %v with %d beams: beam search does not sample; use temperature 0 or one beam",
			p.Temperature, p.NumBeams)
	case !(p.Temperature >= 0) || math.IsInf(p.Temperature, 0):
		return fmt.Errorf("temperature %v: expected 0 (always the most probable token) or more", p.Temperature)
	case p.TopK < 0:
		return fmt.Errorf("top-k %d: expected 0 (all) or more", p.TopK)
	case !(p.TopP >= 0 && p.TopP <= 1):
		return fmt.Errorf("top-p %v: expected 0 to 1", p.TopP)
	case !(p.RepetitionPenalty >= 0) || math.IsInf(p.RepetitionPenalty, 0):
		return fmt.Errorf("repetition penalty %v: expected a number above 0; 1 is no penalty", p.RepetitionPenalty)
	case p.Temperature == 0 && (p.TopK > 0 || p.hasTopP()):
		return errors.New("top-k and top-p need a temperature above 0; temperature 0 always takes the most probable token")
	}
	return nil
}

// hasTopP reports whether top-p sampling is on.
func (p Strategy) hasTopP() bool { return p.TopP > 0 && p.TopP < 1 }

// candidate is a token that may come next.
type candidate struct {
	token int32
	prob  float64
}

// next chooses the token that follows text. It applies the repetition penalty, temperature, top-k and top-p to
// the logits, in the same order as transformers. text holds the prompt and the tokens generated so far.
func (p Strategy) next(logits []float32, text []int32, promptIndex int) int32 {
	penalized := p.penalize(logits, text)
	if p.Temperature == 0 {
		return int32(Argmax(penalized))
	}

	u := float64(rng.NewKey(p.Seed, rng.ForSampling, uint64(promptIndex)).Uniform(uint64(len(text))))
	candidates := p.candidates(penalized, u)
	for _, c := range candidates[:len(candidates)-1] {
		u -= c.prob
		if u < 0 {
			return c.token
		}
	}
	return candidates[len(candidates)-1].token
}

// penalize applies the repetition penalty to the tokens of a text.
func (p Strategy) penalize(logits []float32, text []int32) []float32 {
	if p.RepetitionPenalty == 0 || p.RepetitionPenalty == 1 {
		return logits
	}

	penalty := float32(p.RepetitionPenalty)
	out := slices.Clone(logits)
	for _, token := range text {
		if x := logits[token]; x > 0 {
			out[token] = x / penalty
		} else {
			out[token] = x * penalty
		}
	}
	return out
}

// candidates returns the tokens that may come next with their probabilities, the most probable first. Ties are ordered by token id.
// Without top-k and top-p, the list may end as soon as the probabilities add up to more than u.
func (p Strategy) candidates(logits []float32, u float64) []candidate {
	v := newVocabulary(logits, p.Temperature)

	var all []candidate
	total := 0.0
	if p.TopK > 0 {
		all = v.best(func(count int, _ float64) bool { return count >= p.TopK })
		all = all[:min(p.TopK, len(all))]
		for _, c := range all {
			total += c.prob
		}
	} else {
		needed := u
		if p.hasTopP() {
			needed = p.TopP
		}

		total = v.weigh()
		all = v.best(func(_ int, weight float64) bool { return weight > needed*total })
	}

	for i := range all {
		all[i].prob /= total
	}

	if p.hasTopP() {
		sum := 0.0
		n := 0
		for n < len(all) && sum < p.TopP {
			sum += all[n].prob
			n++
		}

		all = all[:max(n, 1)]
		for i := range all {
			all[i].prob /= sum
		}
	}
	return all
}

// Argmax returns the first index of the largest number.
func Argmax(numbers []float32) int {
	best := 0
	for i, x := range numbers {
		if x > numbers[best] {
			best = i
		}
	}
	return best
}

// Draw samples a token, given a uniform random number u in [0, 1). It adds up the probabilities in the order of the
// token ids, and returns the token at which the sum exceeds u.
func Draw(logProbs []float32, u float32) int32 {
	// Tokens below this log-probability are skipped. Even a million of them have a total probability of only 1e-5.
	const negligible = -25

	rest := float64(u)
	for token, logP := range logProbs {
		if logP > negligible {
			rest -= strictmath.Exp(float64(logP))
		}
		if rest < 0 {
			return int32(token)
		}
	}

	// Rounding has left the total probability slightly below 1.
	return int32(Argmax(logProbs))
}
