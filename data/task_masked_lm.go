package data

import (
	"errors"
	"fmt"
	"slices"

	"carillon/data/schema"
	"carillon/internal/tokenizer"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/shard"
)

// In masked language modeling, only the masked tokens have a loss. Each text is an example of its own, between the
// tokenizer's special tokens, which are never masked. Package shard draws the masks for each batch. A recipe must name this
// task, because the default for plain texts is causal_lm.
func init() {
	addEncoder(tasks.MaskedLM, encoder{
		types:         []string{schema.TypeText},
		check:         checkMaskToken,
		encode:        encodeMasked,
		completeInfo:  setMaskToken,
		forEvaluation: maskForEvaluation,
		preview:       previewMasked,
		describe:      describeMasked,
	})
}

func checkMaskToken(t *exampleTokenizer, _ map[string]bool) error {
	if t.tok.SpecialText("mask_token") == "" {
		return fmt.Errorf("a model with bidirectional attention (an encoder, or is_causal: false) learns from text by task_type %s, "+
			"but the base model has no mask token: add mask_token to its tokenizer_config.json", t.settings.TaskType)
	}
	return nil
}

// encodeMasked splits a text that is too long into several rows, unless excess_length_strategy says otherwise.
func encodeMasked(t *exampleTokenizer, x schema.Example, isContinuation bool) (tokenizedExample, error) {
	tokens := t.tok.Encode(x.Text, nil)
	room := t.settings.SequenceLen - t.single.len()
	out := tokenizedExample{fullLen: len(tokens) + t.single.len()}

	if t.settings.ExcessLengthStrategy != "" {
		var err error
		out.outcome, err = t.checkLength(x, out.fullLen, t.settings.SequenceLen, "sequence_len")
		if err != nil {
			return out, err
		}
		if out.outcome == dropped {
			return out, nil
		}
		tokens = tokens[:min(len(tokens), room)]
	}

	for chunk := range slices.Chunk(tokens, room) {
		// A last chunk of a single token has no context to predict it from.
		isLoneToken := len(chunk) == 1 && len(out.rows) > 0
		if example, ok := t.maskableExample(chunk); ok && !isLoneToken {
			out.rows = append(out.rows, example)
		}
	}

	if len(out.rows) == 0 && !isContinuation && !x.Continued {
		return t.skipOrFail(x, errors.New("no token to train on: none can be masked"))
	}
	return out, nil
}

// maskableExample returns a row with the text between the tokenizer's special tokens. Nothing is masked yet, but the labels
// say what may be masked in a batch: an ordinary token is its own label, and a special token has shard.Ignore. ok is false
// if no token can be masked.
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
func masked(x shard.Example, probability float64, tok *tokenizer.Tokenizer, key rng.Key) shard.Example {
	x.Tokens = slices.Clone(x.Tokens)
	x.Labels = slices.Clone(x.Labels)

	id, _ := tok.MASK() // checkMaskToken has verified that the token exists.
	masking := shard.Masking{Probability: probability, Token: id, Vocab: tok.VocabSize()}
	masking.Apply(key, x.Tokens, x.Labels)
	return x
}

// setMaskToken stores what masking needs in the shard's header. Masking replaces some tokens with random ids below
// info.Vocab. That must be the tokenizer's vocabulary size, because the model's embedding may have extra, unused rows.
func setMaskToken(info *shard.Info, tok *tokenizer.Tokenizer) error {
	info.Blank, _ = tok.MASK() // checkMaskToken has verified that the token exists.
	info.Vocab = tok.VocabSize()
	return nil
}

func maskForEvaluation(t *exampleTokenizer, row shard.Example) shard.Example {
	return masked(row, t.settings.MLMProbability, t.tok, shard.ValidationMaskKey(row.Tokens))
}

// previewMasked masks row i exactly as training will, and shows the original text as the target.
func previewMasked(t *Tokenized, i int, p *PreviewRow) {
	original := p.Tokens
	p.Example = masked(p.Example, t.settings.MLMProbability, t.tok, t.maskKey(i, original))
	isMasked := func(at int) bool { return p.Labels[at] != shard.Ignore }
	p.Segments = segmentsOf(t.tok, p.Example, isMasked)
	p.Target = spansOf(t.tok, original, isMasked)
}

// maskKey returns the RNG key from which the masks of row i are drawn. A validation row always gets the same masks. A
// training row's key depends on its position in the shuffled training order, and so changes each time the row is sampled.
// maskKey returns the key for the first time.
func (t *Tokenized) maskKey(i int, tokens []int32) rng.Key {
	row := t.outlines[i]
	if row.Validation {
		return shard.ValidationMaskKey(tokens)
	}

	indexInPool := 0
	for _, other := range t.outlines[:i] {
		if !other.Validation && other.Pool == row.Pool {
			indexInPool++
		}
	}

	if t.pools != nil {
		return shard.MaskKey(t.seed, shard.FirstPositionIn(t.seed, t.pools, int(row.Pool), indexInPool))
	}
	return shard.MaskKey(t.seed, shard.FirstPosition(t.seed, uint64(indexInPool), uint64(t.Report.Train)))
}

func describeMasked(r Report) description {
	d := description{trained: fmt.Sprintf("%.4g %% of %d masked, resampled each time", 100*r.MLMProbability, r.TrainedTokens)}
	if r.MLMProbability*float64(r.TrainedTokens) < float64(r.Examples) {
		d.warn("texts are very short: at least one token of each is masked, which is more than mlm_probability %v", r.MLMProbability)
	}
	return d
}
