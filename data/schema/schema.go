// Package schema turns records into examples.
//
// An example has parts, such as a prompt and a completion, which depend on the dataset's type. A Schema says which
// field of a record holds each part. The recipe names these fields, or they are found by their usual names. Errors
// name the file, the line and the field.
package schema

import (
	"cmp"
	"slices"

	"carillon/data/chat"
	"carillon/data/records"
	"carillon/job"
)

// The types of datasets. A recipe may use the aliases in datasetTypes too.
const (
	TypeText             = "text"              // text; alias completion
	TypePretokenized     = "pretokenized"      // token ids, and perhaps their labels
	TypePromptCompletion = "prompt_completion" // a prompt and the completion to train on
	TypeAlpaca           = "alpaca"            // instruction, input and output, as a text with Alpaca's prompt
	TypeInstruction      = "instruction"       // Alpaca's fields as a conversation; its examples have the type messages
	TypeShareGPT         = "sharegpt"          // conversations with from and value
	TypeMessages         = "messages"          // conversations with role and content; alias chat_template
	TypeClassification   = "classification"    // one or two texts and a class
	TypeMultiLabel       = "multi_label"       // one or two texts and any number of labels
	TypeTokenCls         = "token_cls"         // words and a label for each
	TypeRetrieval        = "retrieval"         // a query, the documents that answer it, and perhaps some that do not
	TypeRegression       = "regression"        // one or two texts and a number
	TypeSeq2Seq          = "seq2seq"           // a source and a target text
	TypePreference       = "preference"        // a prompt, a chosen and a rejected answer: texts or messages
	TypeChatPreference   = "chat_preference"   // a preference whose texts become messages; its examples have the type preference
	TypePrompt           = "prompt"            // a prompt, and the columns that graders read
	TypeChatPrompt       = "chat_prompt"       // a prompt whose text becomes a message; its examples have the type prompt
)

// Example is a parsed record, before tokenization. Which fields are set depends on its Type. If only some dataset types
// use a field, its comment starts with their names, as in "token_cls: the words".
type Example struct {
	Type               string // one of the constants above
	Text, Text2        string // text, classification, regression; Text2 is the second text of a pair
	Prompt, Completion string // prompt_completion, alpaca, seq2seq (source and target)
	Messages           []chat.Message
	Tools              []any   // what the assistant can call, for the chat template
	Label              string  // classification: the class name; numbers in their shortest form
	Value              float64 // regression

	// Kwargs are the record's own chat_template_kwargs, if the example is a conversation.
	Kwargs job.Kwargs

	Words  []string // token_cls: the words, which Text joins with spaces
	Labels []string // multi_label: the text's labels, sorted; token_cls: one for each of Words
	Absent []string // multi_label: the labels that the record marks with 0

	// TokenIDs are the tokens of an example of type pretokenized. TokenLabels has the token to predict at each position, not
	// shifted, or -100 for no loss. It is nil if all tokens have a loss.
	TokenIDs, TokenLabels []int32
	HasAttentionMask      bool // the record has said which tokens are padding, and these are removed

	// Positives and Negatives are the documents for the query in Text, for retrieval. If an embedding model trains
	// on classes, the positive is another text of the same class.
	Positives, Negatives []string

	// References are all acceptable answers, if the record lists them. The model is trained on the first.
	References []string

	// Rejected is the worse answer of a preference. The chosen one is Completion, or the last of Messages.
	Rejected *chat.Message

	// GraderColumns is a JSON object with the columns that the graders read. Only an example of type prompt has it, and such an
	// example has no answer.
	GraderColumns string

	Continued bool // the next example continues this Text, without an end-of-text token

	// SplitKey keeps related examples together: all examples with the same key go to the training set, or all to the
	// validation set. If it is "", the prompt is the key.
	SplitKey string

	From       string // file and line, for errors
	Validation bool   // the example belongs to the validation set
	Copied     bool   // the example is a counterfactual copy with swapped words, such as "she" for "he"
	Set        int    // position of its dataset in the recipe, from 1; 0 unless that dataset has its own sampling weight
	Stratum    string // the value in the balance_by column, or ""

	Record    records.Record // the example's source record
	given     string         // Alpaca's instruction and input, without the prompt around them
	separator Separator      // the separator between the Labels in the record
}

// Conversation returns what a chat template renders of the example.
func (x Example) Conversation() chat.Conversation {
	return chat.Conversation{Messages: x.Messages, Tools: x.Tools, Kwargs: x.Kwargs}
}

// Question splits the example into what a language model is asked and the expected answer. The question is either a
// plain prompt, or the conversation before the last trained answer. ok is false for an example without a question,
// such as a plain text.
func (x Example) Question() (prompt string, conversation chat.Conversation, answer string, ok bool) {
	if x.Type == TypePrompt && x.Messages != nil {
		return "", x.Conversation(), "", true
	}

	for i, m := range slices.Backward(x.Messages) {
		if m.HasLoss() && m.Role == "assistant" {
			x.Messages = x.Messages[:i]
			return "", x.Conversation(), m.Text(), i > 0
		}
	}
	return x.Prompt, conversation, x.Completion, x.Prompt != ""
}

// Given returns the user's own text of a question, without any template.
func (x Example) Given() string {
	if _, c, _, ok := x.Question(); ok && c.Messages != nil {
		return c.Messages[len(c.Messages)-1].Content
	}
	return cmp.Or(x.given, x.Prompt)
}

// Schema says which fields of a record hold the parts of an example.
type Schema struct {
	typ    string            // one of the Type constants
	fields map[string]string // the record field for each part, such as keyPrompt: "question"

	template  job.Template // the template that combines columns into the input, or ""
	templated string       // the key of the part that the template fills, or ""

	ownRoles     map[string]string // the chat role for each of the dataset's own names, such as "agent": "assistant"
	rolesToTrain []string          // the chat roles to train on; if empty, only the assistant

	flags     labelFlags // multi_label: the layout of multi-hot labels
	separator Separator  // multi_label: the separator between the labels in a cell
	negatives []string   // retrieval: the fields that hold negative documents

	classes         map[string]bool // see WithClasses
	hasMessageLists bool            // see findMessageLists

	// Graders score the model's answers in a dataset of type prompt. Each record must have the columns that they
	// read, and the parser copies these columns to Example.GraderColumns.
	Graders []job.Grader
}

// New returns the schema of a dataset, whose type must be set. Fields that d does not name are found by their usual
// names.
func New(d job.Dataset, all []records.Record) (s Schema, err error) {
	t, err := findType(d.Type)
	if err != nil {
		return s, err
	}

	d = withoutNoTemplate(d)
	if d.Input != nil || d.Template != "" {
		t = t.namedInputOnly(slices.Concat(d.Input, d.Template.Columns()))
	}
	return t.schema(d, all)
}

// WithClasses returns the schema with known class names. They are valid labels even if they look like a missing value, such as NA,
// or like a list of labels. The schema keeps only the names that change how it reads a record.
func (s Schema) WithClasses(names []string) Schema {
	s.classes = map[string]bool{}
	for _, name := range names {
		if s.typ == TypeMultiLabel || records.Missing(name) {
			s.classes[name] = true
		}
	}
	return s
}

// datasetType returns the description of the schema's type.
func (s Schema) datasetType() datasetType {
	t, _ := findType(s.typ) // New has checked the type.
	return t
}

// withoutNoTemplate replaces job.NoTemplate with "". This package has no default template, so both mean the same.
func withoutNoTemplate(d job.Dataset) job.Dataset {
	if d.Template == job.NoTemplate {
		d.Template = ""
	}
	return d
}

func (t datasetType) schema(d job.Dataset, all []records.Record) (s Schema, err error) {
	for _, name := range slices.Concat(d.Input, d.Template.Columns()) {
		if err := checkNamedFields([]namedField{{key: "input", field: name}}, all); err != nil {
			return s, err
		}
	}

	named, err := t.allNamedFields(d)
	if err != nil {
		return s, err
	}
	if err := checkNamedFields(withLabelColumns(named, t.name, all), all); err != nil {
		return s, err
	}

	if s, err = t.match(named, all); err != nil {
		return s, err
	}

	// A prompt or preference dataset may have matched a column named "input" as an addition to its prompt. That is
	// right only in Alpaca's format, where the prompt is in "instruction", or if the recipe asks for it. Otherwise
	// drop the match: "input" may, for example, be the prompt's own column.
	namesInput := slices.ContainsFunc(named, func(n namedField) bool { return n.key == keyInput })
	if ComparesAnswers(s.typ) && s.fields[keyPrompt] != "instruction" && !namesInput {
		delete(s.fields, keyInput)
	}

	if d.Template != "" {
		s.template = d.Template
		s.templated = t.fields[0].key
	}

	if s.typ == TypeMultiLabel {
		s.flags = findFlags(s.fields[keyLabel], all)
		s.separator = findSeparator(s.fields[keyLabel], all)
	}
	s.hasMessageLists = s.findMessageLists(all)
	s.negatives = numberedFields(s.fields[keyNegative], all)

	if s.ownRoles, err = s.rolesByName(d); err != nil {
		return s, err
	}

	s.rolesToTrain, err = s.chatRoles(d.RolesToTrain)
	return s, err
}

// Dataset returns dataset settings that name the schema's type and all its fields. Only the roles are copied from d.
func (s Schema) Dataset(d job.Dataset) job.Dataset {
	named := job.Dataset{Type: s.typ, Template: s.template, Roles: d.Roles, RolesToTrain: d.RolesToTrain}
	for key, field := range fieldsOf(&named) {
		*field = s.fields[key]
	}

	for _, part := range s.datasetType().fields {
		field := s.fields[part.key]
		if field == "" {
			continue
		}

		switch key := recipeKey(part.key); {
		case key == "output":
			named.Output = field
		case key == "input" && s.template == "":
			named.Input = append(named.Input, field)
		}
	}
	return named
}

// Example parses a record into an example. All its errors are *records.Error.
func (s Schema) Example(r records.Record) (Example, error) {
	x := Example{Type: s.typ, From: r.From, Continued: r.Continued, Record: r}
	p := rowParser{Schema: s, row: r}
	p.isPadded = hasNullProperty(r.Fields[fieldTools])
	p.references = p.findReferences()
	x.References = p.references

	s.datasetType().parse(&p, &x)
	if x.Messages != nil {
		x.Kwargs = p.kwargs()
	}
	if p.err != nil {
		return Example{}, &records.Error{From: r.From, Err: p.err}
	}
	return x, nil
}

// secondText returns the second text of a pair, or "" if the data has no pairs.
func (p *rowParser) secondText() string {
	if p.fields[keyText2] == "" {
		return ""
	}
	return p.text(keyText2)
}
