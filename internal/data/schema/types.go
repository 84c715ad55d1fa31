package schema

import (
	"fmt"
	"slices"
	"strings"

	"carillon/internal/data/records"
	"carillon/internal/english"
)

// These keys identify the parts of an example whose fields a recipe names with input and output.
const (
	keyText        = "text"
	keyText2       = "text2"
	keyPrompt      = "prompt"
	keyInstruction = "instruction"
	keyInput       = "input"
	keySource      = "source"

	keyCompletion = "completion"
	keyOutput     = "output"
	keyLabel      = "label"
	keyPositive   = "positive"
	keyTarget     = "target"
)

// The other parts have keys of their own in a recipe.
const (
	keyNegative       = "field_negative"
	keySystem         = "field_system"
	keyMessages       = "field_messages"
	keyRole           = "message_field_role"
	keyContent        = "message_field_content"
	keyTraining       = "message_field_training"
	keyTrainingDetail = "message_field_training_detail"
	keyChosen         = "field_chosen"
	keyRejected       = "field_rejected"
)

// recipeKey returns the key with which a recipe names the field of a part.
func recipeKey(key string) string {
	switch key {
	case keyText, keyText2, keyPrompt, keyInstruction, keyInput, keySource:
		return "input"
	case keyCompletion, keyOutput, keyLabel, keyPositive, keyTarget:
		return "output"
	}
	return key
}

// datasetType describes the rows of one type.
type datasetType struct {
	name, alias string
	parse       func(p *rowParser, x *Example)
	fields      []typeField
}

// typeField is a part of an example.
type typeField struct {
	key      string   // identifies the part
	names    []string // default field names; the first that exists is used
	optional bool
}

var instructionFields = []typeField{
	{keyInstruction, []string{"instruction"}, false},
	{keyInput, []string{"input", "context"}, true},
	{keyOutput, []string{"output", "response"}, false},
	{keySystem, []string{"system"}, true},
}

var datasetTypes = []datasetType{
	{name: TypeText, alias: "completion",
		parse: func(p *rowParser, x *Example) { x.Text = p.text(keyText) }, fields: []typeField{{keyText, []string{"text", "content"}, false}}},
	{name: TypePromptCompletion, alias: "",
		parse: (*rowParser).promptAndCompletion, fields: []typeField{
			{keyPrompt, []string{"prompt"}, false},
			{keyCompletion, []string{"completion", "response"}, false},
		}},
	{name: TypeAlpaca, alias: "", parse: (*rowParser).alpaca, fields: instructionFields},
	{name: TypeInstruction, alias: "", parse: (*rowParser).instruction, fields: instructionFields},
	{name: TypePreference, alias: "", parse: (*rowParser).preference, fields: preferenceFields},
	{name: TypeChatPreference, alias: "", parse: (*rowParser).preference, fields: preferenceFields},
	{name: TypePrompt, alias: "", parse: (*rowParser).gradedPrompt, fields: promptFields(false)},
	{name: TypeChatPrompt, alias: "", parse: (*rowParser).gradedPrompt, fields: promptFields(false)},
	{name: TypeShareGPT, alias: "",
		parse: (*rowParser).conversation, fields: []typeField{
			{keyMessages, []string{"conversations", "messages"}, false},
			{keyRole, []string{"from"}, false},
			{keyContent, []string{"value"}, false},
			{keyTraining, nil, true},
			{keyTrainingDetail, nil, true},
			{keySystem, []string{"system"}, true},
		}},
	{name: TypeMessages, alias: "chat_template",
		parse: (*rowParser).conversation, fields: []typeField{
			{keyMessages, []string{"messages", "conversations"}, false},
			{keyRole, []string{"role"}, false},
			{keyContent, []string{"content"}, false},
			{keyTraining, nil, true},
			{keyTrainingDetail, nil, true},
			{keySystem, []string{"system"}, true},
		}},
	{name: TypeClassification, alias: "",
		parse: func(p *rowParser, x *Example) { x.Text, x.Text2, x.Label = p.text(keyText), p.secondText(), p.class() }, fields: []typeField{
			{keyText, []string{"text", "sentence", "content", "review"}, false},
			{keyText2, nil, true},
			{keyLabel, []string{"label", "labels", "target", "class", "category"}, false},
		}},
	{name: TypeMultiLabel, alias: "",
		parse: (*rowParser).multiLabel, fields: []typeField{
			{keyText, []string{"text", "sentence", "content", "review"}, false},
			{keyText2, nil, true},
			{keyLabel, []string{"labels", "label", "tags"}, false},
		}},
	{name: TypeTokenCls, alias: "",
		parse: (*rowParser).taggedWords, fields: []typeField{
			{keyText, []string{"tokens", "words"}, false},
			{keyLabel, []string{"ner_tags", "tags"}, false},
		}},
	{name: TypeRetrieval, alias: "",
		parse: (*rowParser).retrieval, fields: []typeField{
			{keyText, []string{"anchor", "query", "question"}, false},
			{keyPositive, []string{"positive", "pos", "positives"}, false},
			{keyNegative, []string{"negative", "neg", "negatives", "hard_negative", "hard_negatives", "negative_0", "negative_1"}, true},
		}},
	{name: TypeRegression, alias: "",
		parse: func(p *rowParser, x *Example) { x.Text, x.Text2, x.Value = p.text(keyText), p.secondText(), p.number() }, fields: []typeField{
			{keyText, []string{"text", "sentence", "content", "review"}, false},
			{keyText2, nil, true},
			{keyLabel, []string{"label", "labels", "score", "target", "value"}, false},
		}},
	{name: TypeSeq2Seq, alias: "",
		parse: func(p *rowParser, x *Example) { x.Prompt, x.Completion = p.text(keySource), p.text(keyTarget) }, fields: []typeField{
			{keySource, []string{"source", "document", "article"}, false},
			{keyTarget, []string{"target", "summary", "highlights"}, false},
		}},
}

// textPairs are the usual names of two texts. They are tried before the names of a single
// text.
var textPairs = [][2]string{
	{"text", "text2"}, {"text1", "text2"}, {"sentence1", "sentence2"}, {"premise", "hypothesis"},
	{"question", "sentence"}, {"question1", "question2"}, {"text_a", "text_b"}, {"query", "document"}, {"query", "passage"},
}

// unsupportedTypes maps other trainers' types, and fields that give them away, to
// descriptions.
var unsupportedTypes = map[string]string{
	"input_output":    "segments with separate masks",
	"segments":        "segments with separate masks",
	"pretokenized":    "token ids instead of text",
	"input_ids":       "token ids instead of text",
	"pygmalion":       "conversations in another format",
	"metharme":        "conversations in another format",
	"chosen":          "a preference also needs the field rejected",
	"chosen_messages": "a preference needs the fields chosen and rejected",
	"kto":             "single answers with a rating",
}

// findType returns the type with that name or alias.
func findType(name string) (datasetType, error) {
	for _, t := range datasetTypes {
		if name == t.name || name == t.alias && name != "" {
			return t, nil
		}
	}
	if what, ok := unsupportedTypes[name]; ok {
		return datasetType{}, fmt.Errorf("type %q is not supported (%s): expected one of %s", name, what, typeNames())
	}
	return datasetType{}, fmt.Errorf("type %q is unknown: expected one of %s", name, typeNames())
}

// typeNames lists all types, with aliases in parentheses.
func typeNames() string {
	var names []string
	for _, t := range datasetTypes {
		name := t.name
		if t.alias != "" {
			name += " (" + t.alias + ")"
		}
		names = append(names, name)
	}
	return strings.Join(names, ", ")
}

// uses reports whether the type has a part with that key.
func (t datasetType) uses(key string) bool {
	return slices.ContainsFunc(t.fields, func(p typeField) bool { return p.key == key })
}

// match finds the fields of all parts in the first rows.
func (t datasetType) match(named []namedField, first []records.Record) (Schema, error) {
	s := Schema{typ: t.name, fields: map[string]string{}}
	for _, n := range named {
		if !t.uses(n.key) {
			return s, fmt.Errorf("%s: type %s does not use it, only %s", n.key, t.name, t.keys())
		}
		s.fields[n.key] = n.field
	}
	t.matchTextPair(s, first)
	for _, p := range t.fields {
		present := fieldNamesFor(p.key, s, first)
		if name := s.fields[p.key]; name != "" {
			if isMessageKey(p.key) && !present[name] {
				return s, fmt.Errorf("%s: no message has a field %q; the fields are %s", p.key, name, english.ListNames(present, name))
			}
			continue
		}
		i := slices.IndexFunc(p.names, func(name string) bool { return present[name] })
		switch {
		case i >= 0:
			s.fields[p.key] = p.names[i]
		case !p.optional:
			return s, fmt.Errorf("no field %q, which type %s needs; the fields are %s (%s sets another name)",
				p.names[0], t.name, english.ListNames(present, p.names[0]), recipeKey(p.key))
		}
	}
	return s, nil
}

// matchTextPair finds two texts with the usual names of a pair, unless the recipe names
// one.
func (t datasetType) matchTextPair(s Schema, first []records.Record) {
	if !t.uses(keyText2) || s.fields[keyText] != "" || s.fields[keyText2] != "" {
		return
	}
	present := records.FieldNames(first)
	for _, p := range textPairs {
		if present[p[0]] && present[p[1]] {
			s.fields[keyText], s.fields[keyText2] = p[0], p[1]
			return
		}
	}
}

// keys lists the recipe's keys for the type's fields.
func (t datasetType) keys() string {
	var keys []string
	for _, p := range t.fields {
		keys = append(keys, recipeKey(p.key))
	}
	return strings.Join(slices.Compact(keys), ", ")
}
