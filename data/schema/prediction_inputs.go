package schema

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"carillon/data/chat"
	"carillon/data/ordered"
	"carillon/data/records"
	"carillon/internal/hub"
	"carillon/job"
)

// Input is a record whose class, number or answer is to be predicted.
type Input struct {
	Text, Text2 string   // Text2 is set only for pairs
	Words       []string // for token_cls, the words of Text in order; if nil, Text is split at spaces and punctuation
	System      string   // the default system message, used if the record has none
	Problem     string   // why the record has no usable text, or ""
	records.Record

	// Conversation is set if the record contains chat messages. Text is then the content of the last message. Its Kwargs are set
	// for a text too, which may become a message.
	Conversation chat.Conversation

	filled bool // Text is already a filled template or a chat message, so it needs no formatting
}

// Texts returns an input for each text. Each input's record has a single field, "text".
func Texts(texts ...string) []Input {
	inputs := make([]Input, len(texts))
	for i, text := range texts {
		inputs[i] = Input{Text: text, Fields: map[string]any{"text": text}}
	}
	return inputs
}

const typeInput = "input"

// inputType is the dataset type of records at prediction time, which have one or two texts, but no output. It lists
// the usual names of the field that holds the text.
var inputType = datasetType{name: typeInput, fields: []typeField{
	{key: keyText, names: []string{
		"text", "sentence", "content", "review", "prompt", "question", "source", "document", "article", "tokens",
		"messages", "conversations",
	}},
	{key: keyText2, optional: true},
}}

// ErrNoText is wrapped by the error of NewInputParser if the field with the text cannot be found.
var ErrNoText = errors.New("which field has the text?")

// ReadRecords reads the records of a dataset to predict for, in order. Each line of a plain text is a record.
func ReadRecords(ctx context.Context, client hub.Client, d job.Dataset) ([]records.Record, error) {
	var rows []records.Record
	for r, err := range eachRecord(ctx, client, d) {
		if err != nil {
			return nil, err
		}
		rows = append(rows, r)
	}

	var selected []records.Record
	for _, i := range d.Select(len(rows)) {
		selected = append(selected, rows[i])
	}
	if len(selected) == 0 {
		return nil, noRecordsError(d)
	}
	return selected, nil
}

// InputParser finds the input in each record of a dataset.
type InputParser struct {
	schema     Schema
	takesWords bool // a text may be a list of words

	// speakers reads messages whose fields and roles have the names of the model's training data.
	speakers Schema
}

// NewInputParser returns a parser for records that have the same fields as rows. d.Input and d.Template select the
// text. If neither is set, the parser uses the only field, or a field with a usual name. With type token_cls, the
// text may be a list of words. Messages that have the field d.FieldRole are read with d.FieldContent and d.Roles.
func NewInputParser(rows []records.Record, d job.Dataset) (*InputParser, error) {
	d = withoutNoTemplate(d)
	d.Input = d.InputColumns()
	if present := records.FieldNames(rows); len(present) == 1 && d.Input == nil {
		d.Input = slices.Collect(maps.Keys(present))
	}

	s, err := inputType.schema(job.Dataset{Input: d.Input, Template: d.Template}, rows)
	if err != nil {
		return nil, fmt.Errorf("%s: %w %w", d.Path, ErrNoText, err)
	}

	speakers := s
	speakers.fields = maps.Clone(s.fields)
	speakers.fields[keyRole] = cmp.Or(d.FieldRole, "role")
	speakers.fields[keyContent] = d.FieldContent
	if speakers.ownRoles, err = d.RolesByName(); err != nil {
		return nil, fmt.Errorf("roles: %w", err)
	}

	return &InputParser{schema: s, takesWords: d.Type == TypeTokenCls, speakers: speakers}, nil
}

// Input returns the input of a record. If the record has no usable text, the input's Problem says why.
func (p *InputParser) Input(r records.Record) Input {
	in := Input{Record: r}
	row := rowParser{Schema: p.schema, row: r, isPadded: hasNullProperty(r.Fields[fieldTools])}

	items, isList := row.list(keyText)
	switch {
	case isList && p.takesWords:
		in.Words = row.words()
		in.Text = strings.Join(in.Words, " ")
	case isList && p.schema.template == "" && isMessageList(row.value(keyText)):
		first, _ := items[0].(ordered.Object)
		if _, ok := records.LookUp(first.Map(), p.speakers.fields[keyRole]); ok {
			row.Schema = p.speakers
		}

		in.Conversation = row.conversationToAnswer(items)
		in.filled = true
		if n := len(in.Conversation.Messages); n > 0 {
			in.Text = in.Conversation.Messages[n-1].Content
		}
	default:
		in.Text = row.text(keyText)
		in.Text2 = row.secondText()
		in.filled = p.schema.template != ""
	}

	in.Conversation.Kwargs = row.kwargs()
	if row.err != nil {
		in.Problem = row.err.Error()
	}
	return in
}

// isMessageList reports whether a value is a list of objects.
func isMessageList(value any) bool {
	items, _ := value.([]any)
	if len(items) == 0 {
		return false
	}

	_, isObject := items[0].(ordered.Object)
	return isObject
}

// conversationToAnswer parses messages and their tools. It drops a final assistant message, because that is the
// answer to be predicted.
func (p *rowParser) conversationToAnswer(turns []any) chat.Conversation {
	messages := p.messages(keyText, turns)
	if n := len(messages); n > 0 && messages[n-1].Role == "assistant" {
		messages = messages[:n-1]
	}
	return chat.Conversation{Messages: messages, Tools: p.tools()}
}

// Inputs returns the input of each record.
func (p *InputParser) Inputs(rows []records.Record) []Input {
	inputs := make([]Input, len(rows))
	for i, r := range rows {
		inputs[i] = p.Input(r)
	}
	return inputs
}

// As returns the input in the form that a model was trained on. If training wrapped the column in a template, such
// as "Review: {text}", As does the same. If the model expects a different number of texts, As sets Problem.
func (in Input) As(f job.InputFormat) Input {
	if in.filled || in.Problem != "" || strings.TrimSpace(in.Text) == "" {
		return in
	}

	// One text can hold several columns only if the user has filled in the template.
	if len(f.Columns()) > 1 && in.Text2 == "" && f.ColumnTemplate().Matches(in.Text) {
		return in
	}

	in.Problem = in.mismatch(f)
	if in.Problem == "" && f.ColumnTemplate() != "" {
		text := in.Text
		in.Text = f.ColumnTemplate().Fill(func(string) string { return text })
	}
	return in
}

// mismatch says why the input does not have as many texts as the model reads, or returns "".
func (in Input) mismatch(f job.InputFormat) string {
	columns := f.Columns()
	isPair := in.Text2 != ""

	switch len(columns) {
	case 0:
		if f.ReadsPairs() && !isPair {
			return "the model reads pairs, not a single text: expected records with two texts, as in a file"
		}
	case 1:
		if isPair {
			return fmt.Sprintf("the model reads one text, as in the column %q, not two", columns[0])
		}
	default:
		// A template takes its columns by name, which the texts of a pair do not have.
		if !isPair || f.ColumnTemplate() != "" {
			return fmt.Sprintf("the model reads the columns %q, not a single text: expected records with these, as in a file", columns)
		}
	}
	return ""
}

// Prompt formats the input as the model saw its prompts in training. It returns either a text to continue, or a
// conversation to answer.
func (in Input) Prompt(f job.InputFormat) (text string, conversation []chat.Message) {
	system := in.field("system")
	if f.Dataset != nil && f.Dataset.FieldSystem != "" {
		system = cmp.Or(in.field(f.Dataset.FieldSystem), system)
	}
	system = cmp.Or(system, in.System)

	if in.Conversation.Messages != nil {
		return "", chat.WithSystem(system, in.Conversation.Messages)
	}

	// An instruction may come with an input, as in Alpaca's format.
	input := ""
	trainedWithoutInput := f.Dataset != nil && f.InputField == "" && isInstructionType(f.Dataset.Type)
	if !trainedWithoutInput {
		inputField := cmp.Or(f.InputField, "input")
		input = cmp.Or(in.field(inputField), in.field("context"))
	}

	asChat := func(question string) []chat.Message {
		return chat.WithSystem(system, []chat.Message{{Role: "user", Content: question}})
	}
	switch f.Template {
	case "":
		return in.Text, nil
	case job.AlpacaPrompt:
		return chat.AlpacaPrompt(in.Text, input, cmp.Or(system, f.System)), nil
	case job.InstructionPrompt:
		return "", asChat(InstructionMessage(in.Text, input))
	}
	return "", asChat(in.Text)
}

// field returns the text in a field of the record, or "".
func (in Input) field(name string) string {
	text, _ := in.Fields[name].(string)
	return text
}
