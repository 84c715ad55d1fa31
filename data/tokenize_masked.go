package data

import (
	"errors"
	"slices"

	"carillon/data/schema"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/shard"
)

// tokenizeMasked tokenizes a text for masked_lm. A text that is too long is split into
// several examples, unless excess_length_strategy says otherwise. continues means that x
// is not the first chunk of its text.
func (t *exampleTokenizer) tokenizeMasked(x schema.Example, continues bool) (tokenizedExample, error) {
	tokens, room := t.tok.Encode(x.Text, nil), t.spec.SequenceLen-t.single.len()
	out := tokenizedExample{fullLen: len(tokens) + t.single.len()}
	if t.spec.ExcessLengthStrategy != "" {
		var err error
		if out.outcome, err = t.checkLength(x, out.fullLen, t.spec.SequenceLen, "sequence_len"); out.outcome == dropped {
			return out, err
		}
		tokens = tokens[:min(len(tokens), room)]
	}
	for chunk := range slices.Chunk(tokens, room) {
		// A last chunk of a single token has no context to predict it from.
		if example, ok := t.maskableExample(chunk); ok && (len(chunk) > 1 || len(out.chunks) == 0) {
			example.Validation = x.Validation
			out.chunks = append(out.chunks, example)
		}
	}
	if len(out.chunks) == 0 && !continues && !x.Continued {
		return t.skipOrFail(x, errors.New("no token to train on: none can be masked"))
	}
	return out, nil
}

// maskableExample adds special tokens to a text and labels all other tokens: package
// shard may mask these. ok is false if there are none.
func (t *exampleTokenizer) maskableExample(text []int32) (x shard.Example, ok bool) {
	x.Tokens, _ = t.single.wrap(text, nil)
	x.Labels = slices.Clone(x.Tokens)
	for i, id := range x.Tokens {
		isAdded := i < len(t.single.before) || i >= len(t.single.before)+len(text)
		if isAdded || t.tok.IsSpecial(id) {
			x.Labels[i] = shard.Ignore
		} else {
			ok = true
		}
	}
	return x, ok
}

// masked returns a copy of an example with some tokens masked, as in a batch.
func masked(x shard.Example, probability float64, tok *tokenizer.Tokenizer, key job.RandomKey) shard.Example {
	x.Tokens, x.Labels = slices.Clone(x.Tokens), slices.Clone(x.Labels)
	id, _ := tok.MASK() // newExampleTokenizer has checked that there is one
	shard.Masking{Probability: probability, Token: id, Vocab: tok.VocabSize()}.Apply(key, x.Tokens, x.Labels)
	return x
}
