package schema

import (
	"fmt"
	"strings"

	"carillon/data/chat"
	"carillon/data/ordered"
	"carillon/data/records"
)

// The fields of rows and messages about tools, as OpenAI and transformers name them. The
// second names are older.
const (
	fieldTools     = "tools"
	fieldFunctions = "functions"
	fieldCall      = "function_call"
)

// toolFields are the fields of a record that may have its tools.
var toolFields = []string{fieldTools, fieldFunctions}

// tools returns the tools of a row, for the chat template. They may be stored as JSON text.
func (p *rowParser) tools() []any {
	for _, name := range toolFields {
		value := p.row.Fields[name]
		if isEmpty(value) {
			continue
		}
		list, ok := records.ListOf(value)
		if !ok {
			p.fail("field %q is %s, expected a list of tools", name, records.Describe(value))
		}
		for i, tool := range list {
			tool = p.withoutNulls(objectOf(tool))
			if name == fieldFunctions {
				tool = asTool(tool)
			}
			list[i] = tool
		}
		return list
	}
	return nil
}

// asTool puts a function into the newer form.
func asTool(function any) ordered.Object {
	return ordered.Object{{Key: "type", Value: "function"}, {Key: "function", Value: function}}
}

// convertCalls puts the calls of a message into the form that chat templates expect: a list of
// tool_calls, with arguments as an object. OpenAI's files have these as JSON text, which templates
// would quote again; vLLM converts them in the same way.
func (p *rowParser) convertCalls(m *chat.Message) error {
	for i, f := range m.Fields {
		switch f.Key {
		case fieldCall:
			m.Fields[i] = ordered.Field{Key: chat.CallsField, Value: []any{asTool(parseArguments(p.withoutNulls(f.Value)))}}
		case chat.CallsField:
			calls, ok := records.ListOf(f.Value)
			if !ok {
				return fmt.Errorf("field %q is %s, expected a list of calls", f.Key, records.Describe(f.Value))
			}
			for j, call := range calls {
				call = p.withoutNulls(objectOf(call))
				if dict, ok := call.(ordered.Object); ok && dict.Map()["function"] == nil {
					call = asTool(call)
				}
				calls[j] = replaceValue(call, "function", parseArguments)
			}
			m.Fields[i].Value = calls
		}
	}
	return nil
}

// parseArguments returns a function call whose arguments are parsed, if they were JSON text.
func parseArguments(function any) any {
	return replaceValue(function, "arguments", objectOf)
}

// objectOf returns the object that a JSON text has, and other values unchanged.
func objectOf(value any) any {
	text, _ := value.(string)
	if _, err := records.ParseJSON([]byte(text)); err != nil || !strings.HasPrefix(strings.TrimSpace(text), "{") {
		return value
	}
	return ordered.Parse([]byte(text))
}

// withoutNulls removes the fields that are null from a Parquet file's objects: all objects of a column have the fields of
// each.
func (p *rowParser) withoutNulls(value any) any {
	if !p.row.AllFields {
		return value
	}
	switch v := value.(type) {
	case ordered.Object:
		kept := ordered.Object{}
		for _, f := range v {
			if f.Value != nil {
				kept = append(kept, ordered.Field{Key: f.Key, Value: p.withoutNulls(f.Value)})
			}
		}
		return kept
	case []any:
		for i := range v {
			v[i] = p.withoutNulls(v[i])
		}
	}
	return value
}

// replaceValue returns an object in which f has replaced the value of a key.
func replaceValue(object any, key string, f func(any) any) any {
	dict, _ := object.(ordered.Object)
	for i := range dict {
		if dict[i].Key == key {
			dict[i].Value = f(dict[i].Value)
		}
	}
	return object
}
