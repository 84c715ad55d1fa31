package tokenizer

import (
	"encoding/json"
	"fmt"
	"slices"
)

// template is the post-processor. It places special tokens around a single text, as in [CLS] A [SEP], and around a
// pair of texts, as in [CLS] A [SEP] B [SEP].
type template struct {
	single, pair []slot
}

// slot is an element of a template: the first or second text, or special tokens.
type slot struct {
	text int32   // 0 or 1 for a text, else specialIDs
	ids  []int32 // the special tokens' ids
}

// specialIDs is the value of slot.text for special tokens.
const specialIDs int32 = -1

// plainTemplate adds no special token.
var plainTemplate = template{
	single: []slot{{text: 0}},
	pair:   []slot{{text: 0}, {text: 1}},
}

// AddSpecialTokens appends the ids of a text to dst, surrounded by the special tokens that the model expects. For
// example, a text A becomes "<s> A" for Llama, "[CLS] A [SEP]" for BERT and "A </s>" for T5.
func (t *Tokenizer) AddSpecialTokens(ids, dst []int32) []int32 {
	return fill(dst, t.template.single, ids)
}

// AddSpecialTokensToPair returns two texts with their special tokens.
func (t *Tokenizer) AddSpecialTokensToPair(a, b []int32) []int32 {
	return fill(nil, t.template.pair, a, b)
}

func fill(dst []int32, slots []slot, texts ...[]int32) []int32 {
	for _, s := range slots {
		if s.text == specialIDs {
			dst = append(dst, s.ids...)
		} else {
			dst = append(dst, texts[s.text]...)
		}
	}
	return dst
}

// newTemplate creates the template from a file's "post_processor". Only one component may add
// tokens. ByteLevel is skipped, because it only changes character offsets, which this package does not compute.
func newTemplate(p *component) (template, error) {
	parts, err := p.flatten("processors")
	if err != nil {
		return template{}, err
	}

	result := plainTemplate
	adding := "" // type of the component that adds tokens
	for _, p := range parts {
		t, err := newProcessor(p)
		if err != nil {
			return template{}, err
		}
		if p.Type == byteLevel {
			continue
		}

		if adding != "" {
			return template{}, p.unsupported("only one component that adds tokens, and " + adding + " already does")
		}
		result = t
		adding = p.Type
	}

	return result, nil
}

func newProcessor(p *component) (template, error) {
	switch p.Type {
	case byteLevel:
		return plainTemplate, p.read(&byteLevelOptions{})
	case "TemplateProcessing":
		return newTemplateProcessing(p)
	case "BertProcessing":
		return newBertProcessing(p)
	case "RobertaProcessing":
		return newRobertaProcessing(p)
	}
	return template{}, p.unsupported("TemplateProcessing, BertProcessing, RobertaProcessing, ByteLevel or a Sequence of them")
}

// templateSlot is the JSON form of a slot. One of its two fields is set.
type templateSlot struct {
	Sequence     *templatePlace
	SpecialToken *templatePlace
}

type templatePlace struct {
	ID     string `json:"id"`
	TypeID int32  `json:"type_id"` // token type id; ignored, because package data works out where the second text starts
}

// templateTokens are the special tokens of a template, by name.
type templateTokens map[string]struct {
	ID     string          `json:"id"`
	IDs    []int32         `json:"ids"`
	Tokens json.RawMessage `json:"tokens"`
}

func newTemplateProcessing(p *component) (template, error) {
	var o struct {
		Single  []templateSlot `json:"single"`
		Pair    []templateSlot `json:"pair"`
		Special templateTokens `json:"special_tokens"`
	}
	if err := p.read(&o); err != nil {
		return template{}, err
	}

	single, err := o.Special.slots(o.Single, 1)
	if err != nil {
		return template{}, p.wrapError(fmt.Errorf("option \"single\": %w", err))
	}
	pair, err := o.Special.slots(o.Pair, 2)
	if err != nil {
		return template{}, p.wrapError(fmt.Errorf("option \"pair\": %w", err))
	}

	return template{single: single, pair: pair}, nil
}

// slots converts a template from its JSON form. texts is 1 for the template of a single text, which must contain A
// exactly once, and 2 for that of a pair, which must also contain B exactly once.
func (t templateTokens) slots(list []templateSlot, texts int) ([]slot, error) {
	var slots []slot
	seen := [2]int{}
	for i, s := range list {
		switch {
		case s.Sequence != nil && (s.Sequence.ID == "A" || s.Sequence.ID == "B"):
			n := int32(s.Sequence.ID[0] - 'A')
			seen[n]++
			slots = append(slots, slot{text: n})
		case s.SpecialToken != nil:
			tokens, ok := t[s.SpecialToken.ID]
			if !ok {
				return nil, fmt.Errorf("special token %q is not in \"special_tokens\"", s.SpecialToken.ID)
			}
			slots = append(slots, slot{text: specialIDs, ids: tokens.IDs})
		default:
			return nil, fmt.Errorf("place %d: expected \"Sequence\" A or B, or a \"SpecialToken\"", i)
		}
	}

	if seen != [2]int{1, texts - 1} {
		return nil, fmt.Errorf("text A occurs %d times and text B %d times; expected %d and %d", seen[0], seen[1], 1, texts-1)
	}
	return slots, nil
}

// tokenID is a token and its id, in JSON ["[SEP]", 102].
type tokenID struct {
	name string
	id   int32
}

func (t *tokenID) UnmarshalJSON(data []byte) error {
	list := []any{&t.name, &t.id} // Unmarshal decodes the two elements through these pointers.
	if err := json.Unmarshal(data, &list); err != nil || len(list) != 2 {
		return fmt.Errorf("%.80s: expected [\"token\", id]", data)
	}
	return nil
}

// newBertProcessing returns the templates [CLS] A [SEP] and [CLS] A [SEP] B [SEP].
func newBertProcessing(p *component) (template, error) {
	var o struct {
		Sep tokenID `json:"sep"`
		Cls tokenID `json:"cls"`
	}
	if err := p.read(&o); err != nil {
		return template{}, err
	}

	single := surround(o.Cls.id, o.Sep.id)
	pair := slices.Concat(single, []slot{{text: 1}, specialSlot(o.Sep.id)})
	return template{single: single, pair: pair}, nil
}

// newRobertaProcessing returns the templates <s> A </s> and <s> A </s> </s> B </s>.
func newRobertaProcessing(p *component) (template, error) {
	var o struct {
		Sep            tokenID `json:"sep"`
		Cls            tokenID `json:"cls"`
		TrimOffsets    bool    `json:"trim_offsets"`
		AddPrefixSpace bool    `json:"add_prefix_space"`
	}
	if err := p.read(&o); err != nil {
		return template{}, err
	}

	sep := specialSlot(o.Sep.id)
	single := surround(o.Cls.id, o.Sep.id)
	pair := slices.Concat(single, []slot{sep, {text: 1}, sep})
	return template{single: single, pair: pair}, nil
}

func specialSlot(id int32) slot { return slot{text: specialIDs, ids: []int32{id}} }

// surround returns the template that puts a single text between two special tokens.
func surround(before, after int32) []slot {
	return []slot{specialSlot(before), {text: 0}, specialSlot(after)}
}

// check returns an error if there are too many special tokens, or if an id is outside the vocabulary.
func (t template) check(vocab int) error {
	special := 0
	for _, s := range slices.Concat(t.single, t.pair) {
		special += len(s.ids)
		if special > maxSpecial {
			return fmt.Errorf("post_processor: more than %d special tokens around a text", maxSpecial)
		}

		for _, id := range s.ids {
			if id < 0 || int(id) >= vocab {
				return fmt.Errorf("post_processor: special token with id %d; expected 0 to %d", id, vocab-1)
			}
		}
	}
	return nil
}
