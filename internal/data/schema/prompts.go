package schema

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"

	"carillon/data/chat"
	"carillon/internal/data/ordered"
	"carillon/internal/data/records"
	"carillon/job"
	"carillon/objectives/grader"
)

func promptFields(optional bool) []typeField {
	return []typeField{
		{keyPrompt, []string{"prompt", "instruction", "messages", "conversations", "question", "query", "problem", "input"}, optional},
		{keyInput, []string{"input"}, true},
		{keySystem, []string{"system"}, true},
	}
}

// ComparesAnswers reports whether the records of a type have a prompt, but not the one right answer.
func ComparesAnswers(typ string) bool {
	return slices.Contains([]string{TypePreference, TypeChatPreference, TypePrompt, TypeChatPrompt}, typ)
}

// ForChatModel returns the type with which the same records reach a model through its chat template.
func ForChatModel(typ string) string {
	return cmp.Or(map[string]string{TypeAlpaca: TypeInstruction, TypePreference: TypeChatPreference, TypePrompt: TypeChatPrompt}[typ], typ)
}

// HasInstructions reports whether the prompts of a dataset from Schema.Dataset are in Alpaca's format: an instruction, and perhaps
// its input.
func HasInstructions(d job.Dataset) bool {
	if !ComparesAnswers(d.Type) {
		return isInstructionType(d.Type)
	}
	columns := d.InputColumns()
	return len(d.Input) == 2 || (len(columns) > 0 && columns[0] == "instruction")
}

func isInstructionType(typ string) bool { return typ == TypeAlpaca || typ == TypeInstruction }

// prompt reads a text, an instruction, or messages. asChat makes a conversation of any of them, as a chat type does.
func (p *rowParser) prompt(x *Example, asChat bool) {
	x.Messages, x.Tools = p.turns(keyPrompt), p.tools()
	if object, ok := p.value(keyPrompt).(ordered.Object); ok && x.Tools == nil { // OpenAI's input
		inner := rowParser{row: records.Record{Fields: object.Map(), AllFields: p.row.AllFields}}
		x.Tools = inner.tools()
		p.err = cmp.Or(p.err, inner.err)
	}
	if x.Messages != nil {
		return
	}
	text := p.text(keyPrompt)
	input := p.optionalText(keyInput)
	system := p.optionalText(keySystem)
	switch {
	case asChat || p.typ == TypeChatPreference || p.typ == TypeChatPrompt:
		x.Messages = p.afterHistory(instructionMessage(text, input))
	case p.fields[keyPrompt] == "instruction" || p.fields[keyInput] != "":
		x.Prompt, x.given = alpacaPrompt(text, input, system), instructionMessage(text, input)
	case system != "":
		p.fail("field %q has a system message, which a plain text cannot hold: expected type %s", p.fields[keySystem], ForChatModel(p.typ))
	default:
		x.Prompt = text
	}
}

// turns reads a list of messages, an object with such a list, or one message. They may have ShareGPT's names. It returns nil for
// any other value.
func (p *rowParser) turns(key string) []chat.Message {
	value := p.value(key)
	list, _ := records.ListOf(value)
	if object, ok := value.(ordered.Object); ok {
		if list, ok = records.ListOf(object.Map()["messages"]); !ok {
			list = []any{object}
		}
	}
	if len(list) == 0 {
		return nil
	}
	first, _ := list[0].(ordered.Object)
	own := *p
	switch fields := first.Map(); {
	case fields["from"] != nil && fields["value"] != nil:
		own.fields = maps.Clone(p.fields)
		own.fields[keyRole], own.fields[keyContent] = "from", "value"
	case isText(value) && (fields["role"] == nil || fields["content"] == nil): // an answer may be any JSON
		return nil
	}
	messages := own.messages(key, list)
	p.err = own.err
	return messages
}

// WithAnswer returns an example that has only its prompt with an answer.
func (x Example) WithAnswer(answer chat.Message) Example {
	if x.Messages == nil {
		x.Completion = answer.Content
	} else {
		x.Messages = append(slices.Clip(x.Messages), answer)
	}
	return x
}

// gradedPrompt reads a prompt that the model answers itself. A program gets all columns, and another grader only its own.
func (p *rowParser) gradedPrompt(x *Example) {
	x.Type = TypePrompt
	p.prompt(x, false)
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
	for i := 0; i < len(p.Graders) && err == nil; i++ {
		_, err = grader.References(p.Graders[i], record)
	}
	p.err = cmp.Or(p.err, err)
	x.GraderColumns = string(record)
}
