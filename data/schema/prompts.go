package schema

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"

	"carillon/data/chat"
	"carillon/data/ordered"
	"carillon/data/records"
	"carillon/job"
	"carillon/objectives/grader"
)

// These constants are the values for the argument of promptFields. The prompt is optional in preference data, where
// the chosen and the rejected answer may each begin with it.
const (
	promptRequired = false
	promptOptional = true
)

// promptFields returns the parts of a prompt, with their default field names.
func promptFields(optional bool) []typeField {
	return []typeField{
		{
			key:      keyPrompt,
			names:    []string{"prompt", "instruction", "messages", "conversations", "question", "query", "problem", "input"},
			optional: optional,
		},
		{key: keyInput, names: []string{"input"}, optional: true},
		{key: keySystem, names: []string{"system"}, optional: true},
	}
}

// ComparesAnswers reports whether a type trains by comparing several answers to one prompt: either a chosen and a
// rejected answer from the data, or answers that the model samples and graders score.
func ComparesAnswers(typ string) bool {
	return slices.Contains([]string{TypePreference, TypeChatPreference, TypePrompt, TypeChatPrompt}, typ)
}

// ForChatModel returns the variant of a record type that uses the chat template, such as chat_prompt for prompt. It
// returns a type without such a variant unchanged.
func ForChatModel(typ string) string {
	switch typ {
	case TypeAlpaca:
		return TypeInstruction
	case TypePreference:
		return TypeChatPreference
	case TypePrompt:
		return TypeChatPrompt
	}
	return typ
}

// HasInstructions reports whether a dataset's prompts are in Alpaca's format: an instruction with an optional input.
// The input columns of d must be filled in, for example by Schema.Dataset.
func HasInstructions(d job.Dataset) bool {
	if !ComparesAnswers(d.Type) {
		return isInstructionType(d.Type)
	}
	columns := d.InputColumns()
	return len(d.Input) == 2 || (len(columns) > 0 && columns[0] == "instruction")
}

func isInstructionType(typ string) bool { return typ == TypeAlpaca || typ == TypeInstruction }

// prompt parses a prompt, which is a text, an instruction or a list of messages, into x.Prompt or x.Messages. A text
// becomes a user message if asChat is true, or if the dataset's type is chat_prompt or chat_preference.
func (p *rowParser) prompt(x *Example, asChat bool) {
	x.Messages = p.turns(keyPrompt)
	x.Tools = p.tools()
	if x.Messages != nil {
		return
	}

	text := p.text(keyPrompt)
	input := p.optionalText(keyInput)
	system := p.optionalText(keySystem)
	switch {
	case asChat || p.typ == TypeChatPreference || p.typ == TypeChatPrompt:
		x.Messages = p.withHistory(InstructionMessage(text, input))
	case p.fields[keyPrompt] == "instruction" || p.fields[keyInput] != "":
		x.Prompt = chat.AlpacaPrompt(text, input, system)
		x.given = InstructionMessage(text, input)
	case system != "":
		p.fail("field %q has a system message, which a plain text cannot hold: expected type %s", p.fields[keySystem], ForChatModel(p.typ))
	default:
		x.Prompt = text
	}
}

// turns parses a list of messages, an object with such a list, or one message. Messages may use ShareGPT's field
// names. It returns nil for any other value.
func (p *rowParser) turns(key string) []chat.Message {
	value := p.value(key)
	list := messageList(value)
	if len(list) == 0 {
		return nil
	}

	first, _ := list[0].(ordered.Object)
	fields := first.Map()
	isShareGPT := fields["from"] != nil && fields["value"] != nil
	hasRoleAndContent := fields["role"] != nil && fields["content"] != nil
	if isText(value) && !isShareGPT && !hasRoleAndContent {
		return nil // The value is a plain text that happens to be JSON.
	}

	_, isObject := value.(ordered.Object)
	mayBeMessage := fields["role"] != nil || fields["content"] != nil || isShareGPT
	if isObject && key != keyPrompt && !mayBeMessage {
		return nil // The answer is data.
	}

	// Parse with a copy of p, so that ShareGPT's field names apply only to these messages.
	parser := *p
	if isShareGPT {
		parser.fields = maps.Clone(p.fields)
		parser.fields[keyRole] = "from"
		parser.fields[keyContent] = "value"
	}

	messages := parser.messages(key, list)
	p.err = parser.err
	return messages
}

// messageList returns the unparsed messages in a list, in an object's field "messages", or in an object that is one message.
func messageList(value any) []any {
	object, isObject := value.(ordered.Object)
	if !isObject {
		list, _ := records.ListOf(value)
		return list
	}

	if list, ok := records.ListOf(object.Map()["messages"]); ok {
		return list
	}
	return []any{object}
}

// WithAnswer returns a copy of x, which must consist of only a prompt, with the answer added.
func (x Example) WithAnswer(answer chat.Message) Example {
	if x.Messages == nil {
		x.Completion = answer.Content
	} else {
		x.Messages = append(slices.Clip(x.Messages), answer)
	}
	return x
}

// gradedPrompt parses a prompt that the model answers during training, and keeps the columns that the graders need.
// A program grader gets all columns. Any other grader gets only the column that it compares with.
func (p *rowParser) gradedPrompt(x *Example) {
	x.Type = TypePrompt
	const asChat = false // A text becomes a message only if the dataset's type is chat_prompt.
	p.prompt(x, asChat)
	if n := len(x.Messages); n > 0 {
		if x.Messages[n-1].Role == "assistant" {
			p.fail("field %q ends with the answer %s; expected a question, and the reference in a column of its own",
				p.fields[keyPrompt], quoteValue(x.Messages[n-1].Content))
		}
		x.Messages = p.addSystem(x.Messages)
	}

	columns := map[string]any{}
	for _, g := range p.Graders {
		if g.Type == job.ProgramGrader {
			maps.Copy(columns, p.row.Fields)
		} else if name := grader.Field(g); name != "" {
			columns[name] = p.cell(name)
		}
	}

	record, err := json.Marshal(columns)
	if err != nil {
		p.err = cmp.Or(p.err, err)
		return
	}
	x.GraderColumns = string(record)

	for _, g := range p.Graders {
		if _, err := grader.References(g, record); err != nil {
			p.err = cmp.Or(p.err, err)
			return
		}
	}
}
