package schema

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"carillon/data/records"
	"carillon/internal/wordlist"
	"carillon/job/tasks"
)

// These keys identify parts of an example. A recipe chooses their fields with the settings "input" and "output".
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

// Each of the remaining parts has a recipe setting of its own, whose name is the part's key.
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

// recipeKey returns the recipe setting that chooses the field for a part, such as "output" for keyLabel.
func recipeKey(key string) string {
	switch key {
	case keyText, keyText2, keyPrompt, keyInstruction, keyInput, keySource:
		return "input"
	case keyCompletion, keyOutput, keyLabel, keyPositive, keyTarget:
		return "output"
	}
	return key
}

// datasetType describes a record type: the parts of its examples, and how to parse them.
type datasetType struct {
	name, alias string
	parse       func(p *rowParser, x *Example)
	fields      []typeField
}

// typeField describes a part of an example, such as its prompt, and how to find the field that holds it.
type typeField struct {
	key      string   // one of the key constants above
	names    []string // default field names; the first that exists is used
	optional bool
}

var instructionFields = []typeField{
	{key: keyInstruction, names: []string{"instruction"}},
	{key: keyInput, names: []string{"input", "context"}, optional: true},
	{key: keyOutput, names: []string{"output", "response"}},
	{key: keySystem, names: []string{"system"}, optional: true},
}

var datasetTypes = []datasetType{
	{name: TypeText, alias: "completion", parse: (*rowParser).plainText, fields: []typeField{
		{key: keyText, names: []string{"text", "content"}},
	}},
	{name: TypePromptCompletion, parse: (*rowParser).promptAndCompletion, fields: []typeField{
		{key: keyPrompt, names: []string{"prompt"}},
		{key: keyCompletion, names: []string{"completion", "response"}},
	}},
	{name: TypeAlpaca, parse: (*rowParser).alpaca, fields: instructionFields},
	{name: TypeInstruction, parse: (*rowParser).instruction, fields: instructionFields},
	{name: TypePreference, parse: (*rowParser).preference, fields: preferenceFields},
	{name: TypeChatPreference, parse: (*rowParser).preference, fields: preferenceFields},
	{name: TypePrompt, parse: (*rowParser).gradedPrompt, fields: promptFields(promptRequired)},
	{name: TypeChatPrompt, parse: (*rowParser).gradedPrompt, fields: promptFields(promptRequired)},
	{name: TypeShareGPT, parse: (*rowParser).conversation, fields: []typeField{
		{key: keyMessages, names: []string{"conversations", "messages"}},
		{key: keyRole, names: []string{"from"}},
		{key: keyContent, names: []string{"value"}},
		{key: keyTraining, optional: true},
		{key: keyTrainingDetail, optional: true},
		{key: keySystem, names: []string{"system"}, optional: true},
	}},
	{name: TypeMessages, alias: "chat_template", parse: (*rowParser).conversation, fields: []typeField{
		{key: keyMessages, names: []string{"messages", "conversations"}},
		{key: keyRole, names: []string{"role"}},
		{key: keyContent, names: []string{"content"}},
		{key: keyTraining, optional: true},
		{key: keyTrainingDetail, optional: true},
		{key: keySystem, names: []string{"system"}, optional: true},
	}},
	{name: TypeClassification, parse: (*rowParser).classification, fields: []typeField{
		{key: keyText, names: []string{"text", "sentence", "content", "review"}},
		{key: keyText2, optional: true},
		{key: keyLabel, names: []string{"label", "labels", "target", "class", "category"}},
	}},
	{name: TypeMultiLabel, parse: (*rowParser).multiLabel, fields: []typeField{
		{key: keyText, names: []string{"text", "sentence", "content", "review"}},
		{key: keyText2, optional: true},
		{key: keyLabel, names: []string{"labels", "label", "tags"}},
	}},
	{name: TypeTokenCls, parse: (*rowParser).taggedWords, fields: []typeField{
		{key: keyText, names: []string{"tokens", "words"}},
		{key: keyLabel, names: []string{"ner_tags", "tags"}},
	}},
	{name: TypeRetrieval, parse: (*rowParser).retrieval, fields: []typeField{
		{key: keyText, names: []string{"anchor", "query", "question"}},
		{key: keyPositive, names: []string{"positive", "pos", "positives"}},
		{
			key:      keyNegative,
			names:    []string{"negative", "neg", "negatives", "hard_negative", "hard_negatives", "negative_0", "negative_1"},
			optional: true,
		},
	}},
	{name: TypeRegression, parse: (*rowParser).regression, fields: []typeField{
		{key: keyText, names: []string{"text", "sentence", "content", "review"}},
		{key: keyText2, optional: true},
		{key: keyLabel, names: []string{"label", "labels", "score", "target", "value"}},
	}},
	{name: TypeSeq2Seq, parse: (*rowParser).seq2seq, fields: []typeField{
		{key: keySource, names: []string{"source", "document", "article"}},
		{key: keyTarget, names: []string{"target", "summary", "highlights"}},
	}},
	{name: TypePretokenized, parse: (*rowParser).pretokenized, fields: []typeField{
		{key: keyText, names: []string{"input_ids"}},
		{key: keyInput, names: []string{"attention_mask"}, optional: true},
		{key: keyOutput, names: []string{"labels"}, optional: true},
	}},
}

func (p *rowParser) plainText(x *Example) {
	x.Text = p.text(keyText)
}

func (p *rowParser) classification(x *Example) {
	x.Text = p.text(keyText)
	x.Text2 = p.secondText()
	x.Label = p.class()
}

func (p *rowParser) regression(x *Example) {
	x.Text = p.text(keyText)
	x.Text2 = p.secondText()
	x.Value = p.number()
}

func (p *rowParser) seq2seq(x *Example) {
	x.Prompt = p.text(keySource)
	x.Completion = p.text(keyTarget)
}

// textPairs are the usual names of two texts. They are tried before the names of a single
// text.
var textPairs = [][2]string{
	{"text", "text2"}, {"text1", "text2"}, {"sentence1", "sentence2"}, {"premise", "hypothesis"},
	{"question", "sentence"}, {"question1", "question2"}, {"text_a", "text_b"}, {"query", "document"}, {"query", "passage"},
}

// unsupportedTypes explains, for errors, the unsupported types of other trainers. A key is the name of such a type,
// or of a field that only its records have.
var unsupportedTypes = map[string]string{
	"input_output":    "segments with separate masks",
	"segments":        "segments with separate masks",
	"pygmalion":       "conversations in another format",
	"metharme":        "conversations in another format",
	"chosen":          "a preference also needs the field rejected",
	"chosen_messages": "a preference needs the fields chosen and rejected",
	"kto":             "single answers with a rating",
}

// findType returns the type with that name or alias.
func findType(name string) (datasetType, error) {
	for _, t := range datasetTypes {
		if name == t.name || (name == t.alias && name != "") {
			return t, nil
		}
	}

	if advice := tasks.AdviceFor(name); advice != "" {
		return datasetType{}, errors.New("type: " + advice)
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

// match builds the schema. It uses the fields that the recipe names, and finds the others by their default names.
func (t datasetType) match(named []namedField, rows []records.Record) (Schema, error) {
	s := Schema{typ: t.name, fields: map[string]string{}}
	for _, n := range named {
		if !t.uses(n.key) {
			return s, fmt.Errorf("%s: type %s does not use it, only %s", n.key, t.name, t.keys())
		}
		s.fields[n.key] = n.field
	}
	t.matchTextPair(s, rows)

	for _, part := range t.fields {
		present := fieldNamesFor(part.key, s, rows)
		if name := s.fields[part.key]; name != "" {
			if isMessageKey(part.key) && !present[name] {
				return s, fmt.Errorf("%s: no message has a field %q; the fields are %s", part.key, name,
					wordlist.JoinBySimilarity(present, name))
			}
			continue
		}

		i := slices.IndexFunc(part.names, func(name string) bool { return present[name] })
		switch {
		case i >= 0:
			s.fields[part.key] = part.names[i]
		case !part.optional:
			return s, fmt.Errorf("no field %q, which type %s needs; the fields are %s (%s sets another name)",
				part.names[0], t.name, wordlist.JoinBySimilarity(present, part.names[0]), recipeKey(part.key))
		}
	}

	return s, nil
}

// matchTextPair looks for a pair of fields such as premise and hypothesis, and stores it in s.fields. It does nothing
// if the recipe names either text.
func (t datasetType) matchTextPair(s Schema, rows []records.Record) {
	if !t.uses(keyText2) || s.fields[keyText] != "" || s.fields[keyText2] != "" {
		return
	}

	present := records.FieldNames(rows)
	for _, p := range textPairs {
		if present[p[0]] && present[p[1]] {
			s.fields[keyText] = p[0]
			s.fields[keyText2] = p[1]
			return
		}
	}
}

// keys lists the recipe settings that choose this type's fields, for error messages.
func (t datasetType) keys() string {
	var keys []string
	for _, p := range t.fields {
		keys = append(keys, recipeKey(p.key))
	}
	return strings.Join(slices.Compact(keys), ", ")
}
