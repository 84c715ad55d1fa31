package tokenizer

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
)

// llama converts a SentencePiece model to a tokenizer.json, as transformers does for LlamaTokenizer: BPE with byte fallback.
// If the setting "legacy" is true, which is the default, a space mark ("▁") is added before each section of text
// between special tokens. Otherwise only the first section gets one.
func (m *spModel) llama(c spConfig) (*spFile, error) {
	prefix := valueOr(c.PrefixSpace, true)
	if err := m.checkSettings(classLlama, spBPE, spNormalizer{prefix: prefix, extra: false, escape: true}); err != nil {
		return nil, err
	}

	bpe, err := m.bpe()
	if err != nil {
		return nil, err
	}

	f := &spFile{Model: bpe, Decoder: llamaDecoder(prefix)}
	legacy := valueOr(c.Legacy, true)
	if legacy {
		f.Normalizer = llamaNormalizer(prefix)
	} else {
		f.PreTokenizer = spMetaspace(prefix, legacy)
		f.PreTokenizer["split"] = false
	}

	if f.Added, err = m.addedTokens(c, nil); err != nil {
		return nil, err
	}
	if f.PostProcessor, err = llamaTemplate(c, f.Added); err != nil {
		return nil, err
	}
	return f, nil
}

func llamaNormalizer(prefix bool) object {
	var steps []object
	if prefix {
		steps = append(steps, object{"type": "Prepend", "prepend": spaceMark})
	}
	steps = append(steps, object{"type": "Replace", "pattern": object{"String": " "}, "content": spaceMark})
	return object{"type": "Sequence", "normalizers": steps}
}

func llamaDecoder(prefix bool) object {
	steps := []object{
		{"type": "Replace", "pattern": object{"String": spaceMark}, "content": " "},
		{"type": "ByteFallback"},
		{"type": "Fuse"},
	}
	if prefix {
		steps = append(steps, object{"type": "Strip", "content": " ", "start": 1, "stop": 0})
	}
	return object{"type": "Sequence", "decoders": steps}
}

// llamaTemplate returns a post-processor that adds <s> before each text and </s> after it, as add_bos_token and
// add_eos_token say.
func llamaTemplate(c spConfig, added []fileAdded) (object, error) {
	var bos, eos []string
	if valueOr(c.AddBOS, true) {
		bos = []string{tokenTextOr(c.BOS, "<s>")}
	}
	if valueOr(c.AddEOS, false) {
		eos = []string{tokenTextOr(c.EOS, "</s>")}
	}
	return spTemplate(slices.Concat(bos, []string{"$A"}, eos), slices.Concat(bos, []string{"$B"}, eos), 1, added)
}

// t5 converts a SentencePiece model to a tokenizer.json, as transformers does for T5Tokenizer: unigram, 100 extra
// tokens from <extra_id_99> down to <extra_id_0>, and </s> after each text.
func (m *spModel) t5(c spConfig) (*spFile, error) {
	prefix := valueOr(c.PrefixSpace, true)
	want := spNormalizer{charsmap: m.normalizer.charsmap, prefix: prefix, extra: true, escape: true}
	if err := m.checkSettings(classT5, spUnigram, want); err != nil {
		return nil, err
	}
	if m.trainer.byteFallback {
		return nil, unsupportedError("trainer_spec.byte_fallback of", classT5, "false, or a tokenizer.json")
	}

	extra := valueOr(c.ExtraIDs, 100)
	if extra < 0 || extra > maxExtra {
		return nil, fmt.Errorf("tokenizer_config.json: extra_ids %d: expected 0 to %d", extra, maxExtra)
	}
	var extraTokens []string
	for i := extra - 1; i >= 0; i-- {
		extraTokens = append(extraTokens, fmt.Sprintf("<extra_id_%d>", i))
	}

	added, err := m.addedTokens(c, extraTokens)
	if err != nil {
		return nil, err
	}

	eos := tokenTextOr(c.EOS, "</s>")
	postProcessor, err := spTemplate([]string{"$A", eos}, []string{"$B", eos}, 0, added)
	if err != nil {
		return nil, err
	}

	metaspace := spMetaspace(prefix, valueOr(c.Legacy, true))
	return &spFile{
		Added:         added,
		Normalizer:    m.t5Normalizer(),
		PreTokenizer:  metaspace,
		PostProcessor: postProcessor,
		Decoder:       metaspace,
		Model:         m.unigram(extraTokens),
	}, nil
}

func (m *spModel) t5Normalizer() object {
	var steps []object
	if len(m.normalizer.charsmap) > 0 {
		// encoding/json writes the bytes as base64.
		steps = append(steps, object{"type": "Precompiled", "precompiled_charsmap": m.normalizer.charsmap})
	}
	steps = append(steps,
		object{"type": "Strip", "strip_left": false, "strip_right": true},
		object{"type": "Replace", "pattern": object{"Regex": " {2,}"}, "content": spaceMark})
	return object{"type": "Sequence", "normalizers": steps}
}

// spMetaspace returns a Metaspace component. If prefix is set, it adds a space mark before the first section
// of a text. If legacy is set too, it adds one before every section.
func spMetaspace(prefix, legacy bool) object {
	scheme := "first"
	switch {
	case !prefix:
		scheme = "never"
	case legacy:
		scheme = "always"
	}
	return object{"type": "Metaspace", "replacement": spaceMark, "prepend_scheme": scheme, "split": true}
}

// checkSettings returns an error if the SentencePiece model's settings differ from what the tokenizer class
// assumes. The converted tokenizer would then give different ids than the language model was trained with.
func (m *spModel) checkSettings(class string, model uint64, want spNormalizer) error {
	have := m.normalizer
	switch {
	case m.trainer.model != model:
		return fmt.Errorf("trainer_spec.model_type %s: %s needs %s", spModels[m.trainer.model], class, spModels[model])
	case m.trainer.suffix:
		return unsupportedError("trainer_spec.treat_whitespace_as_suffix", "true", "false")
	case len(have.charsmap) != len(want.charsmap):
		return fmt.Errorf("normalizer_spec.precompiled_charsmap is not supported for %s; expected a tokenizer.json", class)
	case have.prefix != want.prefix:
		return fmt.Errorf("normalizer_spec.add_dummy_prefix is %v, but add_prefix_space in tokenizer_config.json is %v; expected the same",
			have.prefix, want.prefix)
	case have.extra != want.extra:
		return fmt.Errorf("normalizer_spec.remove_extra_whitespaces is %v: %s needs %v, or a tokenizer.json", have.extra, class, want.extra)
	case have.escape != want.escape:
		return unsupportedError("normalizer_spec.escape_whitespaces", "false", "true")
	}
	return nil
}

// addedTokens returns the added tokens, sorted by id. They come from three sources: the model's control, unknown and
// user-defined pieces, extraTokens (such as T5's <extra_id_0>), and added_tokens_decoder in tokenizer_config.json.
func (m *spModel) addedTokens(c spConfig, extraTokens []string) ([]fileAdded, error) {
	added := map[int]fileAdded{}
	for id, p := range m.pieces {
		if p.kind == spControl || p.kind == spUnknown || p.kind == spUser {
			added[id] = fileAdded{ID: id, Content: p.text, Special: p.kind != spUser}
		}
	}
	for i, name := range extraTokens {
		id := len(m.pieces) + i
		added[id] = fileAdded{ID: id, Content: name, Special: true}
	}

	if err := c.addTo(added, m, len(m.pieces)+len(extraTokens)); err != nil {
		return nil, fmt.Errorf("tokenizer_config.json: added_tokens_decoder: %w", err)
	}

	var sorted []fileAdded
	for _, id := range slices.Sorted(maps.Keys(added)) {
		sorted = append(sorted, added[id])
	}
	return sorted, nil
}

// addTo copies the tokens of added_tokens_decoder into the map added. They replace the entries with the same id,
// because they also carry options such as lstrip. size is the vocabulary size so far: tokens that extend the
// vocabulary must have consecutive ids from there on.
func (c spConfig) addTo(added map[int]fileAdded, m *spModel, size int) error {
	ids := make([]int, 0, len(c.Added))
	for key := range c.Added {
		id, err := strconv.Atoi(key)
		if err != nil || id < 0 {
			return fmt.Errorf("id %q: expected a number", key)
		}
		ids = append(ids, id)
	}
	slices.Sort(ids)

	for _, id := range ids {
		a := c.Added[strconv.Itoa(id)]
		a.ID = id
		old, ok := added[id]
		switch {
		case ok && old.Content != a.Content:
			return fmt.Errorf("%q has id %d, which belongs to %q", a.Content, id, old.Content)
		case !ok && id < len(m.pieces) && m.pieces[id].text != a.Content:
			return fmt.Errorf("%q has id %d, which belongs to %q", a.Content, id, m.pieces[id].text)
		case id > size:
			return fmt.Errorf("%q has id %d; expected %d, the next free id", a.Content, id, size)
		}

		added[id] = a
		size = max(size, id+1)
	}
	return nil
}

// spTemplate returns a post-processor. first is the template for a single text, such as ["<s>", "$A"], where $A stands
// for the text. For a pair, second follows it, with $B for the second text and secondType as the token type id. All
// other names must be among the added tokens.
func spTemplate(first, second []string, secondType int, added []fileAdded) (object, error) {
	specialTokens := object{}
	for _, name := range slices.Concat(first, second) {
		if standsForText(name) {
			continue
		}

		i := slices.IndexFunc(added, func(a fileAdded) bool { return a.Content == name })
		if i < 0 {
			return nil, fmt.Errorf("%q is not a special token of the model", name)
		}
		specialTokens[name] = object{"id": name, "ids": []int{added[i].ID}, "tokens": []string{name}}
	}

	single := spTemplateItems(first, 0)
	return object{
		"type":           "TemplateProcessing",
		"single":         single,
		"pair":           slices.Concat(single, spTemplateItems(second, secondType)),
		"special_tokens": specialTokens,
	}, nil
}

func standsForText(name string) bool { return name == "$A" || name == "$B" }

// spTemplateItems converts a template such as ["<s>", "$A"] to the items of TemplateProcessing, with the given token type id.
func spTemplateItems(names []string, typeID int) []object {
	var items []object
	for _, name := range names {
		if standsForText(name) {
			items = append(items, object{"Sequence": object{"id": name[1:], "type_id": typeID}})
		} else {
			items = append(items, object{"SpecialToken": object{"id": name, "type_id": typeID}})
		}
	}
	return items
}
