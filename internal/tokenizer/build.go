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
		tokens:    make([]token, size),
		ids:       map[string]int32{},
		names:     f.Model.Vocab.ids,
		special:   map[string]int32{},
		wordCache: map[string][]int32{},
	}

	bytes, err := t.setComponents(f)
	if err != nil {
		return nil, err
	}

	if err := t.setTokens(f, bytes); err != nil {
		return nil, err
	}
	if err := t.Err(); err != nil {
		return nil, err
	}

	if t.model, err = newModel(f.Model, bytes); err != nil {
		return nil, err
	}
	t.chunker, _ = t.model.(chunker)

	return t, t.template.check(size)
}

// size returns the number of ids.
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

// setComponents creates the steps before and after the model. It returns whether the model
// gets bytes, which the file writes in GPT-2's alphabet.
func (t *Tokenizer) setComponents(f *file) (bytes bool, err error) {
	if t.normalizers, err = newNormalizers(f.Normalizer.withRole("normalizer")); err != nil {
		return false, err
	}
	if t.preTokenizers, bytes, err = newPreTokenizers(f.PreTokenizer.withRole("pre_tokenizer"), f.Model.Type); err != nil {
		return false, err
	}
	if t.template, err = newTemplate(f.PostProcessor.withRole("post_processor")); err != nil {
		return false, err
	}
	if t.startDecoder, err = newDecoder(f.Decoder.withRole("decoder")); err != nil {
		return false, err
	}

	t.keepInvalidUTF8 = bytes || f.Normalizer.mentions(byteLevel) || f.PreTokenizer.mentions(byteLevel)
	handlesUnknown := t.keepInvalidUTF8 || f.Model.UnkToken != nil || f.Model.ByteFallback
	if f.Model.Type == "BPE" && !handlesUnknown {
		return false, unsupportedError("pre_tokenizer", f.PreTokenizer.name(),
			byteLevel+`, or a model with "unk_token" or "byte_fallback" (characters without a token would be lost)`)
	}

	return bytes, nil
}

// setTokens fills in the table of tokens and the added tokens.
func (t *Tokenizer) setTokens(f *file, bytes bool) error {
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

	alphabet := f.Decoder != nil && f.Decoder.Type == byteLevel
	if err := t.setVocab(f.Model.Vocab.ids, bytes, alphabet); err != nil {
		return err
	}
	return t.setAdded(f.AddedTokens)
}

// setVocab sets the names and texts of the vocabulary's tokens. If bytes is set, all names must be in GPT-2's
// alphabet. If alphabet is set, the text of such a name is the bytes that it stands for.
func (t *Tokenizer) setVocab(vocab map[string]int, bytes, alphabet bool) error {
	// The names are sorted, so that a file with several errors always reports the same one.
	for _, name := range slices.Sorted(maps.Keys(vocab)) {
		id := vocab[name]
		tok := &t.tokens[id]
		text, err := fromAlphabet(name)
		inAlphabet := err == nil

		switch {
		case tok.name != "" && tok.name != name:
			return fmt.Errorf("model.vocab: %q and %q share id %d", tok.name, name, id)
		case tok.added:
			// Added tokens are not written in GPT-2's alphabet.
			continue
		case !inAlphabet && bytes:
			return fmt.Errorf("model.vocab: token %w", err)
		case !inAlphabet || !alphabet:
			text = name
		default:
			t.ids[text] = int32(id)
		}

		tok.name = name
		tok.text = text
	}

	return nil
}

// setAdded creates the matchers of the added tokens. "normalized" tokens are normalized
// themselves and searched in normalized text. If two have the same text, a special one is used.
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

	var found [2][]addedToken
	for _, a := range append(special, others...) {
		pass := raw
		text := a.Content
		if a.Normalized {
			pass = normalized
			for _, n := range t.normalizers {
				text = n(text, front)
				checkGrowth(len(a.Content), len(text))
			}
		}

		if text != "" {
			found[pass] = append(found[pass], addedToken{
				id:         int32(a.ID),
				text:       text,
				left:       a.LStrip,
				right:      a.RStrip,
				singleWord: a.SingleWord,
			})
		}
	}

	t.added = [2]matcher{newMatcher(found[raw]), newMatcher(found[normalized])}
	return nil
}
