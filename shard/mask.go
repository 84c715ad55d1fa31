package shard

import (
	"fmt"

	"carillon/job/rng"
	"carillon/job/tasks"
)

// Masking selects and replaces tokens for masked language modelling, as for BERT (Devlin et
// al. 2019, section 3.1): a random fraction of the tokens is selected; of those, 80 % become
// Token, 10 % become a random token, and 10 % stay unchanged, because real texts have no
// [MASK].
type Masking struct {
	Probability float64 // the probability that a token is selected, in (0, 1]
	Token       int32   // the id of [MASK]
	Vocab       int     // random tokens are in [0, Vocab)
}

// These fractions of the selected tokens are masked and randomized. The other tokens stay unchanged.
const (
	maskedFraction = 0.8
	randomFraction = 0.1
)

// Apply masks tokens, with random numbers from key. labels has one entry for each token: the
// token itself, or Ignore if it must not be selected. Apply sets the labels of tokens that are
// not selected to Ignore. It selects at least one token: without a label there is no loss.
func (m Masking) Apply(key rng.Key, tokens, labels []int32) {
	alwaysSelected := m.lowestDraw(key, labels)
	for i := range labels {
		if labels[i] == Ignore {
			continue
		}

		at := uint64(i) * drawsPerToken
		selected := i == alwaysSelected || float64(key.Uniform(at)) < m.Probability
		if selected {
			tokens[i] = m.replacement(key, at, tokens[i])
		} else {
			labels[i] = Ignore
		}
	}
}

// drawsPerToken is how many random numbers a token uses: whether it is selected, how it is
// replaced, and two for a random token.
const drawsPerToken = 4

// lowestDraw returns the index of the token that is closest to being selected: the one with the lowest random
// number among those not labeled Ignore, or -1 if there is none. Apply always selects this token.
func (m Masking) lowestDraw(key rng.Key, labels []int32) int {
	best := -1
	lowest := uint32(0)
	for i, label := range labels {
		if label == Ignore {
			continue
		}
		if draw := key.Uint32(uint64(i) * drawsPerToken); best < 0 || draw < lowest {
			best = i
			lowest = draw
		}
	}
	return best
}

// replacement returns what the model sees instead of a selected token: [MASK], a random token, or the token itself.
// The token's random numbers begin at index at of key's random stream.
func (m Masking) replacement(key rng.Key, at uint64, token int32) int32 {
	switch u := key.Uniform(at + 1); {
	case u < maskedFraction:
		return m.Token
	case u < maskedFraction+randomFraction:
		return int32(intN(m.Vocab, key.Uint32(at+2), key.Uint32(at+3)))
	}
	return token
}

// MaskKey returns the random number key for masking a training example. The key depends on the position at which
// the job draws the example, so an example is masked differently in each epoch.
func MaskKey(seed, position uint64) rng.Key {
	return rng.NewKey(seed, rng.ForMasking, position)
}

// ValidationMaskKey returns the random number key for masking a validation example. It depends only on a hash of
// the tokens (64-bit FNV-1a), so all jobs are evaluated on the same masked tokens.
func ValidationMaskKey(tokens []int32) rng.Key {
	const fnvOffset, fnvPrime = 0xcbf29ce484222325, 0x100000001b3

	hash := uint64(fnvOffset)
	for _, id := range tokens {
		hash = (hash ^ uint64(uint32(id))) * fnvPrime
	}
	return rng.NewKey(0, rng.ForValidationMasking, hash)
}

// maskRow masks tokens in one row of a batch for tasks.MaskedTokens.
func (s *Set) maskRow(b *Batch, row int, p Sampler, key rng.Key) {
	at := row * b.Len
	m := Masking{Probability: p.MLMProbability, Token: s.header.info.Blank, Vocab: s.header.info.Vocab}
	m.Apply(key, b.Tokens[at:at+b.Len], b.Labels[at:at+b.Len])
}

// checkMasking checks the sampler's masking and token dropout against the task.
func (in Info) checkMasking(p Sampler) error {
	masked := in.Task == tasks.MaskedLM
	inRange := p.MLMProbability > 0 && p.MLMProbability <= 1

	switch {
	case masked && !inRange:
		return fmt.Errorf("mlm_probability %v: expected more than 0, and 1 or less", p.MLMProbability)
	case !masked && p.MLMProbability != 0:
		return fmt.Errorf("mlm_probability %v: the shard's task is %v, which masks no tokens", p.MLMProbability, in.Task)
	case masked && p.TokenDropout > 0:
		return fmt.Errorf("token_dropout %v: the shard's task is %v, which already masks tokens", p.TokenDropout, in.Task)
	}
	return nil
}

// checkMasked checks the labels of tasks.MaskedTokens.
func (x *Example) checkMasked() error {
	if len(x.Labels) != len(x.Tokens) {
		return fmt.Errorf("%d labels for %d tokens", len(x.Labels), len(x.Tokens))
	}

	selectable := false
	for i, label := range x.Labels {
		if label != Ignore && label != x.Tokens[i] {
			return fmt.Errorf("label %d is %d, expected %d or the token itself, %d", i, label, Ignore, x.Tokens[i])
		}
		selectable = selectable || label != Ignore
	}

	if !selectable {
		return fmt.Errorf("no token can be masked: every label is %d", Ignore)
	}
	return nil
}
