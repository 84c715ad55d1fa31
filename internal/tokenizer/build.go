package tokenizer

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

// build creates the tokenizer that a file describes. It returns an error that names the first
// unsupported component or option.
func (f *file) build() (*Tokenizer, error) {
	if f.Model == nil {
		return nil, errors.New(`no "model"; expected BPE, WordPiece or Unigram`)
	}

	size, err := f.size()
	if err != nil {
		return nil, err
	}

	t := &Tokenizer{
		tokens:  make([]token, size),
		ids:     map[string]int32{},
		names:   f.Model.Vocab.ids,
		special: map[string]int32{},
	}

	isByteBPE, err := t.setComponents(f)
	if err != nil {
		return nil, err
	}

	if err := t.setTokens(f, isByteBPE); err != nil {
		return nil, err
	}
	if err := t.Err(); err != nil {
		return nil, err
	}

	if t.model, err = newModel(f.Model, isByteBPE); err != nil {
		return nil, err
	}
	t.chunker, _ = t.model.(chunker)

	return t, t.template.check(size)
}

// size validates the tokens, and returns the vocabulary size: the largest id plus one.
func (f *file) size() (int, error) {
	if err := f.Model.Vocab.check(f.Model.Type == "BPE"); err != nil {
		return 0, err
	}

	last := -1
	for _, id := range f.Model.Vocab.ids {
		last = max(last, id)
	}

	for _, a := range f.AddedTokens {
		if a.ID < 0 || a.ID >= maxVocab || a.Content == "" {
			return 0, fmt.Errorf("added_tokens: %q with id %d; expected a text that is not empty and an id from 0 to %d",
				a.Content, a.ID, maxVocab-1)
		}
		if err := checkToken(a.Content); err != nil {
			return 0, fmt.Errorf("added_tokens: %w", err)
		}
		last = max(last, a.ID)
	}

	return last + 1, nil
}

// setComponents creates the normalizers, the pre-tokenizers, the post-processor and the decoder. It reports
// whether the pre-tokenizers make the model a byte-level BPE.
func (t *Tokenizer) setComponents(f *file) (isByteBPE bool, err error) {
	if t.normalizers, err = newNormalizers(f.Normalizer.withRole("normalizer")); err != nil {
		return false, err
	}
	if t.preTokenizers, isByteBPE, err = newPreTokenizers(f.PreTokenizer.withRole("pre_tokenizer"), f.Model.Type); err != nil {
		return false, err
	}
	if t.template, err = newTemplate(f.PostProcessor.withRole("post_processor")); err != nil {
		return false, err
	}
	if t.startDecoder, err = newDecoder(f.Decoder.withRole("decoder")); err != nil {
		return false, err
	}

	t.keepInvalidUTF8 = isByteBPE || f.Normalizer.mentions(byteLevel) || f.PreTokenizer.mentions(byteLevel)
	handlesUnknown := t.keepInvalidUTF8 || f.Model.UnkToken != nil || f.Model.ByteFallback
	if f.Model.Type == "BPE" && !handlesUnknown {
		return false, unsupportedError("pre_tokenizer", f.PreTokenizer.name(),
			byteLevel+`, or a model with "unk_token" or "byte_fallback" (characters without a token would be lost)`)
	}

	return isByteBPE, nil
}

// setTokens fills in the table of tokens and the added tokens.
func (t *Tokenizer) setTokens(f *file, isByteBPE bool) error {
	for _, a := range f.AddedTokens {
		if old := t.tokens[a.ID]; old.name != "" && old.name != a.Content {
			return fmt.Errorf("added_tokens: %q and %q share id %d", old.name, a.Content, a.ID)
		}
		if id, ok := f.Model.Vocab.ids[a.Content]; ok && id != a.ID {
			return fmt.Errorf("added_tokens: %q has id %d here and %d in model.vocab", a.Content, a.ID, id)
		}

		t.tokens[a.ID] = token{name: a.Content, text: a.Content, special: a.Special, added: true}
		t.ids[a.Content] = int32(a.ID)
	}

	hasByteDecoder := f.Decoder != nil && f.Decoder.Type == byteLevel
	if err := t.setVocab(f.Model.Vocab.ids, isByteBPE, hasByteDecoder); err != nil {
		return err
	}
	return t.setAdded(f.AddedTokens)
}

// setVocab sets each token's name, which is its spelling in the vocabulary, and its text, which is what the decoder
// receives. Byte-level BPE requires all names to be in GPT-2's alphabet. For a ByteLevel decoder, the text is decoded
// in advance: the name "Ġthe" gets the text " the". For other decoders, the text equals the name.
func (t *Tokenizer) setVocab(vocab map[string]int, isByteBPE, hasByteDecoder bool) error {
	// The names are sorted, so that a file with several errors always reports the same one.
	for _, name := range slices.Sorted(maps.Keys(vocab)) {
		id := vocab[name]
		tok := &t.tokens[id]
		if tok.name != "" && tok.name != name {
			return fmt.Errorf("model.vocab: %q and %q share id %d", tok.name, name, id)
		}
		if tok.added {
			continue // Added tokens are not written in GPT-2's alphabet.
		}

		decoded, err := fromAlphabet(name)
		inAlphabet := err == nil
		if isByteBPE && !inAlphabet {
			return fmt.Errorf("model.vocab: token %w", err)
		}

		tok.name = name
		tok.text = name
		if hasByteDecoder && inAlphabet {
			tok.text = decoded
			t.ids[decoded] = int32(id)
		}
	}

	return nil
}

// setAdded creates the matchers of the added tokens. A token with the option "normalized" is itself normalized,
// and is searched for in the normalized text. If two tokens have the same text, a special token takes precedence.
func (t *Tokenizer) setAdded(list []fileAdded) error {
	defer t.recoverLimit()

	var special, others []fileAdded
	for _, a := range list {
		if a.Special {
			special = append(special, a)
		} else {
			others = append(others, a)
		}
	}

	var byPass [2][]addedToken
	for _, a := range append(special, others...) {
		pass := raw
		text := a.Content
		if a.Normalized {
			pass = normalized
			text = t.normalize(a.Content, front)
		}

		if text != "" {
			byPass[pass] = append(byPass[pass], addedToken{
				id:         int32(a.ID),
				text:       text,
				lstrip:     a.LStrip,
				rstrip:     a.RStrip,
				singleWord: a.SingleWord,
			})
		}
	}

	t.added = [2]matcher{newMatcher(byPass[raw]), newMatcher(byPass[normalized])}
	return nil
}
