package data

import (
	"fmt"
	"slices"

	"carillon/data/schema"
)

// takeTokens returns the tokens of an example that the user has tokenized.
func (t *exampleTokenizer) takeTokens(x schema.Example) (tokenizedExample, error) {
	if size, id := t.tok.VocabSize(), slices.Max(x.TokenIDs); int(id) >= size {
		return t.skipOrFail(x, fmt.Errorf(
			"token id %d is outside the vocabulary: expected 0 to %d; tokenize the data with the base model's tokenizer", id, size-1))
	}

	tokens := x.TokenIDs
	labels := x.TokenLabels
	if labels == nil {
		labels = tokens
	}

	if !x.HasAttentionMask {
		from, to := t.withoutPadding(tokens)
		tokens = tokens[from:to]
		labels = labels[from:to]
		if id, ok := t.otherPadding(labels); ok {
			return t.skipOrFail(x, fmt.Errorf(
				`token id %d looks like padding, but has a loss: add the field "attention_mask", with 0 for padding and 1 for text`, id))
		}
	}

	// A row without labels takes half the space.
	out, err := t.truncate(x, tokens, labels)
	if x.TokenLabels == nil {
		for i := range out.rows {
			out.rows[i].Labels = nil
		}
	}
	return out, err
}

// withoutPadding returns the range of a row's tokens that lies between its padding. Rows are padded with the padding token, or else
// with another special token, which shows by repeating. That may be the token that begins or ends a text, of which one then stays.
func (t *exampleTokenizer) withoutPadding(tokens []int32) (from, to int) {
	stops := t.tok.StopTokens()
	isPadding := func(id int32, count int) bool { return t.onlyPads(id) || (count > 1 && t.tok.IsSpecial(id)) }

	last := tokens[len(tokens)-1]
	to = len(tokens)
	for to > 0 && tokens[to-1] == last {
		to--
	}

	hasEnded := to > 0 && slices.Contains(stops, tokens[to-1])
	pad, hasPad := t.tok.PAD()
	switch {
	case hasEnded && hasPad && last == pad:
	case !isPadding(last, len(tokens)-to):
		to = len(tokens)
	case slices.Contains(stops, last) && !hasEnded:
		to++
	}

	first := tokens[0]
	for from < to && tokens[from] == first {
		from++
	}

	switch {
	case !isPadding(first, from):
		from = 0
	case from > 0 && slices.Contains(t.single.before, first):
		from--
	}
	return from, to
}

// onlyPads reports whether id is the padding token, and neither begins nor ends a text.
func (t *exampleTokenizer) onlyPads(id int32) bool {
	pad, hasPad := t.tok.PAD()
	return hasPad && id == pad && !slices.Contains(t.tok.StopTokens(), id) && !slices.Contains(t.single.before, id)
}

// otherPadding looks for tokens with a loss that may be padding, but cannot be removed safely: the padding token inside a row, and
// repeated zeros at either end. PyTorch pads with 0 by default, which is an ordinary token in many vocabularies.
func (t *exampleTokenizer) otherPadding(labels []int32) (id int32, ok bool) {
	if pad, _ := t.tok.PAD(); t.onlyPads(pad) && slices.Contains(labels, pad) {
		return pad, true
	}

	n := len(labels)
	zeros := []int32{0, 0}
	if n > len(zeros) && (slices.Equal(labels[:2], zeros) || slices.Equal(labels[n-2:], zeros)) {
		return 0, true
	}
	return 0, false
}
