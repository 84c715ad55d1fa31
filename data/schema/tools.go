package schema

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"carillon/data/chat"
	"carillon/data/ordered"
	"carillon/data/records"
	"carillon/job"
)

// These are the field names for tools in the formats of OpenAI and transformers. "functions" and "function_call" are
// the legacy names of "tools" and "tool_calls".
const (
	fieldTools     = "tools"
	fieldFunctions = "functions"
	fieldCall      = "function_call"
)

// toolFields are the record fields that may hold tool definitions.
var toolFields = []string{fieldTools, fieldFunctions}

// tools returns the record's tool definitions, for the chat template. They may be stored as JSON text.
func (p *rowParser) tools() []any {
	// In OpenAI's format for preferences, the tools are inside the object that holds the prompt.
	prompt, _ := records.LookUp(p.row.Fields, p.fields[keyPrompt])
	inner, _ := prompt.(ordered.Object)

	for _, fields := range []map[string]any{p.row.Fields, inner.Map()} {
		for _, name := range toolFields {
			if value := fields[name]; !isEmpty(value) {
				return p.toolList(name, value)
			}
		}
	}
	return nil
}

// toolList parses the tool definitions in the named field.
func (p *rowParser) toolList(name string, value any) []any {
	list, ok := records.ListOf(value)
	if !ok {
		p.fail("field %q is %s, expected a list of tools", name, records.Describe(value))
	}

	tools := make([]any, len(list))
	for i, tool := range list {
		tool = asTool(p.objectOf(name, p.withoutPadding(tool, nil)))
		tools[i] = replaceValue(tool, "function", func(function any) any {
			return replaceValue(p.objectOf("function", function), "parameters", p.parseParameters)
		})
	}
	return tools
}

// parseParameters parses a tool's parameters if they are JSON text, which a chat template would quote, or find no properties in.
func (p *rowParser) parseParameters(value any) any {
	text, isText := value.(string)
	if !isText {
		return value
	}
	if strings.TrimSpace(text) == "" {
		return ordered.Object{}
	}

	parameters, err := records.ParseJSON([]byte(text))
	if err != nil {
		p.fail(`field "parameters" of a tool is %s, expected an object or its JSON text: %w`, quoteValue(text), err)
	} else if _, isTextAgain := parameters.(string); isTextAgain {
		p.fail(`field "parameters" of a tool is encoded twice, expected an object or its JSON text`)
	}
	return parameters
}

// asTool wraps a function definition or call, {"name": ...}, in the object that chat templates expect:
// {"type": "function", "function": {"name": ...}}. It returns any other value unchanged.
func asTool(value any) any {
	object, _ := value.(ordered.Object)
	fields := object.Map()
	if fields["name"] == nil || fields["function"] != nil {
		return value
	}

	tool := ordered.Object{{Key: "type", Value: "function"}}
	var function ordered.Object
	for _, f := range object {
		switch f.Key {
		case "type":
			continue // The wrapper already has a type.
		case "id":
			tool = append(tool, f)
		default:
			function = append(function, f)
		}
	}

	return append(tool, ordered.Field{Key: "function", Value: function})
}

// asCall normalizes a tool call: it wraps the call with asTool, and parses arguments that are JSON text.
func (p *rowParser) asCall(value any) any {
	call := asTool(p.objectOf(chat.CallsField, p.callWithoutPadding(value)))
	call = replaceValue(call, "function", p.parseArguments)

	p.checkIntegers("a tool call", call)
	if err := checkCallMarks(call); err != nil {
		p.fail("%w", err)
	}
	return call
}

// checkIntegers records an error if the value contains an integer beyond 64 bits, which a chat template would round.
// what names the value.
func (p *rowParser) checkIntegers(what string, value any) {
	switch v := value.(type) {
	case json.Number:
		if _, err := v.Int64(); err != nil && !strings.ContainsAny(string(v), ".eE") {
			p.fail("%s has the integer %.40s, which does not fit into 64 bits; write it as a string", what, v)
		}
	case ordered.Object:
		for _, f := range v {
			p.checkIntegers(what, f.Value)
		}
	case []any:
		for _, element := range v {
			p.checkIntegers(what, element)
		}
	}
}

// hasCallRole reports whether a message has a role such as "function_call", whose content is a tool call.
func (p *rowParser) hasCallRole(turn any) bool {
	object, _ := turn.(ordered.Object)
	role, _ := records.LookUp(object.Map(), p.messageField(keyRole))
	return job.IsCallRole(records.Text(role))
}

// withCallsOfContent parses the content of a message with a role such as "function_call" into tool calls. The content
// is one call or a list of calls, usually as JSON text. Any reasoning before the calls is kept as m.Content.
func (p *rowParser) withCallsOfContent(m chat.Message, fields map[string]any) (chat.Message, error) {
	name := p.messageField(keyContent)
	content, _ := records.LookUp(fields, name)

	value := content
	if text, ok := content.(string); ok {
		rest := job.WithoutReasoning(text)
		m.Content = strings.TrimSuffix(text, rest)

		rest = strings.TrimPrefix(strings.TrimSpace(rest), "<tool_call>")
		value = strings.TrimSpace(strings.TrimSuffix(rest, "</tool_call>"))
	}

	list, isList := records.ListOf(value)
	if !isList {
		list = []any{value}
	}

	var calls []any
	for _, call := range list {
		calls = append(calls, p.asCall(call))
	}

	if len(calls) == 0 || len(chat.FunctionNames(calls)) < len(calls) {
		return m, fmt.Errorf(`field %q is %s, expected a tool call such as {"name": "f", "arguments": {}}, or a list of calls; `+
			"to train on the text as it is, give the message the role assistant", name, quoteValue(content))
	}
	return m.WithCalls(calls), nil
}

// outputMessage returns the answer to an instruction. In a record with tools it may be a list of calls, as in xLAM.
func (p *rowParser) outputMessage() chat.Message {
	answer := chat.Message{Role: "assistant"}

	list, _ := records.ListOf(p.value(keyOutput))
	if !areCalls(list) || p.tools() == nil {
		answer.Content = p.text(keyOutput)
		return answer
	}

	var calls []any
	for _, call := range list {
		calls = append(calls, p.asCall(call))
	}
	return answer.WithCalls(calls)
}

// areCalls reports whether a list has only tool calls, and at least one.
func areCalls(list []any) bool {
	for _, value := range list {
		object, _ := value.(ordered.Object)
		fields := object.Map()

		_, hasArguments := fields["arguments"]
		hasParameters := fields["parameters"] != nil
		if !isText(fields["name"]) || (!hasArguments && !hasParameters) {
			return false
		}
	}
	return len(list) > 0
}

// AsXLAM returns d configured for the xLAM format, in which a record has a query, tools, and tool calls as its
// answers. ok reports whether any record has that format.
func AsXLAM(d job.Dataset, all []records.Record) (_ job.Dataset, ok bool) {
	d.Type = TypeInstruction
	d.Input = []string{"query"}
	d.Output = "answers"

	return d, slices.ContainsFunc(all, func(r records.Record) bool {
		if isEmpty(r.Fields[fieldTools]) || !isText(r.Fields[d.Input[0]]) {
			return false
		}

		answers, _ := records.ListOf(r.Fields[d.Output])
		return areCalls(answers)
	})
}

// convertCalls puts the calls of a message into the form that chat templates expect: a list of tool_calls whose
// arguments are objects. OpenAI's files store the arguments as JSON text, which templates would quote a second time.
// vLLM converts them in the same way.
func (p *rowParser) convertCalls(m *chat.Message) error {
	for i, f := range m.Fields {
		switch f.Key {
		case fieldCall:
			m.Fields[i] = ordered.Field{Key: chat.CallsField, Value: []any{p.asCall(f.Value)}}
		case "function_calls":
			if !isEmpty(f.Value) {
				return fmt.Errorf("field %q is not supported, because most templates would drop it; expected a list in %q",
					f.Key, chat.CallsField)
			}
		case chat.CallsField:
			calls, ok := records.ListOf(f.Value)
			if !ok {
				return fmt.Errorf("field %q is %s, expected a list of calls", f.Key, records.Describe(f.Value))
			}

			calls = slices.Clone(calls) // Do not modify the record's list, which may be parsed again.
			for j, call := range calls {
				calls[j] = p.asCall(call)
			}
			m.Fields[i].Value = calls
		}
	}
	return nil
}

// argumentKeys are the names of a call's arguments in the formats of OpenAI, Llama 3, LangChain and Anthropic.
var argumentKeys = []string{"arguments", "parameters", "args", "input"}

// parseArguments normalizes a function call so that it has the key "arguments", and parses them if they are JSON text.
func (p *rowParser) parseArguments(function any) any {
	object, ok := p.objectOf("function", function).(ordered.Object)
	if !ok {
		return function
	}

	for _, key := range argumentKeys {
		if i := slices.IndexFunc(object, func(f ordered.Field) bool { return f.Key == key }); i >= 0 {
			arguments := p.objectOf(key, object[i].Value)
			if arguments == nil || arguments == "" {
				arguments = ordered.Object{}
			}

			object[i] = ordered.Field{Key: "arguments", Value: arguments}
			return object
		}
	}

	return append(object, ordered.Field{Key: "arguments", Value: ordered.Object{}})
}

// objectOf parses a string that contains a JSON object, and returns other values unchanged. name is the field that holds the value.
func (p *rowParser) objectOf(name string, value any) any {
	text, _ := value.(string)
	if !strings.HasPrefix(strings.TrimSpace(text), "{") {
		return value
	}

	object, err := records.ParseJSON([]byte(text))
	if err == nil {
		return object
	}

	if json.Valid([]byte(text)) {
		p.fail("field %q: %w", name, err)
	}
	return value
}

// replaceValue sets object[key] to f(object[key]) in place, and returns the object. It ignores other kinds of values.
func replaceValue(object any, key string, f func(any) any) any {
	dict, _ := object.(ordered.Object)
	for i := range dict {
		if dict[i].Key == key {
			dict[i].Value = f(dict[i].Value)
		}
	}
	return object
}
