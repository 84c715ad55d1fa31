package tokenizer

import (
	"encoding/json"
	"errors"
	"slices"
)

// JoinsPairs reports whether the tokenizer concatenates a pair of texts without a separator such as [SEP], as the
// tokenizers of many decoder-only models do.
func (t *Tokenizer) JoinsPairs() bool {
	const first, second = -1, -2 // placeholder ids that no vocabulary has
	ids := t.AddSpecialTokensToPair([]int32{first}, []int32{second})
	return slices.Index(ids, second) == slices.Index(ids, first)+1
}

// FileWithSeparatedPairs returns a tokenizer.json in which a token separates the two texts of a pair. If the
// tokenizer already has a separator, the file is returned unchanged. Otherwise the EOS token is inserted into the
// template for pairs, and a missing EOS token is an error.
func (t *Tokenizer) FileWithSeparatedPairs() ([]byte, error) {
	if !t.JoinsPairs() {
		return t.source, nil
	}

	eos, ok := t.EOS()
	if !ok {
		return nil, errors.New("the tokenizer has no eos_token to put between two texts")
	}

	secondText := slices.IndexFunc(t.template.pair, func(s slot) bool { return s.text == 1 })
	separated := slices.Insert(slices.Clone(t.template.pair), secondText, specialSlot(eos))

	processor, err := json.Marshal(object{
		"type":           "TemplateProcessing",
		"single":         t.templateItems(t.template.single),
		"pair":           t.templateItems(separated),
		"special_tokens": t.templateSpecialTokens(slices.Concat(t.template.single, separated)),
	})
	if err != nil {
		return nil, err
	}

	var fields map[string]json.RawMessage
	if err := json.Unmarshal(t.source, &fields); err != nil {
		return nil, err
	}
	fields["post_processor"] = processor
	return json.Marshal(fields)
}

// templateItems converts a template such as "[CLS] A [SEP]" to the list of items that TemplateProcessing has in a
// tokenizer.json.
func (t *Tokenizer) templateItems(slots []slot) (items []object) {
	for _, s := range slots {
		if s.text != specialIDs {
			items = append(items, object{"Sequence": templatePlace{ID: string('A' + s.text)}})
		}

		for _, id := range s.ids {
			items = append(items, object{"SpecialToken": templatePlace{ID: t.tokens[id].name}})
		}
	}
	return items
}

// templateSpecialTokens returns the option "special_tokens" of TemplateProcessing: the slots' special tokens, by name.
func (t *Tokenizer) templateSpecialTokens(slots []slot) object {
	tokens := object{}
	for _, s := range slots {
		for _, id := range s.ids {
			name := t.tokens[id].name
			tokens[name] = object{"id": name, "ids": []int32{id}, "tokens": []string{name}}
		}
	}
	return tokens
}
