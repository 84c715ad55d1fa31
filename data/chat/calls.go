package chat

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"carillon/data/ordered"
)

// ToolCall is a model's call of a tool.
type ToolCall struct {
	Name      string
	Arguments string // a JSON object
}

// CallFormat reads the tool calls of a template that writes each as a JSON object with a name and arguments, as those of
// Qwen, Llama 3 and Mistral do.
type CallFormat struct {
	names       []string // of the tools
	open, close string   // the tags around a call, such as <tool_call>; may be ""
}

var (
	lastTag  = regexp.MustCompile(`(<[^<>]*>|\[[A-Z_]+\])[\s\[]*$`)
	firstTag = regexp.MustCompile(`^\s*(<[^<>]*>)`)
)

// CallFormat returns the format of the calls that may answer a conversation. It is an error if the template ignores the
// conversation's tools or calls, or writes calls in another form than JSON.
func (c *Template) CallFormat(x Conversation) (CallFormat, error) {
	f := CallFormat{names: FunctionNames(x.Tools)}
	if err := c.checkTools(x); err != nil || f.names == nil {
		return f, err
	}
	const name = "ring_bell"
	function := ordered.Object{{Key: "name", Value: name}, {Key: "arguments", Value: ordered.Object{{Key: "bell", Value: "tenor"}}}}
	call := ordered.Object{{Key: "id", Value: "123456789"}, {Key: "type", Value: "function"}, {Key: "function", Value: function}}
	probe := []Message{{Role: "user", Content: "ring"}, {Role: "assistant", Fields: ordered.Object{{Key: CallsField, Value: []any{call}}}}}
	text, err := c.render(probe, x.Tools, false)
	if err != nil {
		return f, err
	}
	before, _, after, found := CallFormat{names: []string{name}}.cut(text)
	if !found {
		return f, fmt.Errorf("chat template %s: it does not write tool calls as JSON, so they cannot be read from an answer", c.name)
	}
	if tag := lastTag.FindStringSubmatch(before); tag != nil {
		f.open = tag[1]
	}
	if tag := firstTag.FindStringSubmatch(after); tag != nil {
		f.close = tag[1]
	}
	return f, nil
}

// Parse returns the calls in an answer, and the rest of its text. A call that is malformed, or names no tool, stays text.
func (f CallFormat) Parse(answer string) (text string, calls []ToolCall) {
	var rest []string
	for found := true; found; {
		var before string
		var call ToolCall
		if before, call, answer, found = f.cut(answer); found {
			calls = append(calls, call)
		}
		if calls == nil {
			return before, nil
		}
		before = strings.TrimPrefix(strings.TrimSpace(before), f.close)
		if found {
			before = strings.TrimSuffix(strings.TrimRight(before, "[ \n"), f.open)
		}
		if strings.Trim(before, "[],; \n") != "" {
			rest = append(rest, strings.TrimSpace(before))
		}
	}
	return strings.Join(rest, "\n"), calls
}

// cut splits a text around its first call.
func (f CallFormat) cut(text string) (before string, call ToolCall, after string, found bool) {
	for at, r := range text {
		if r != '{' {
			continue
		}
		var object struct {
			Name                  string
			Arguments, Parameters json.RawMessage
		}
		d := json.NewDecoder(strings.NewReader(text[at:]))
		if d.Decode(&object) != nil || !slices.Contains(f.names, object.Name) {
			continue
		}
		for _, arguments := range []string{string(object.Arguments), string(object.Parameters)} {
			if strings.HasPrefix(arguments, "{") {
				return text[:at], ToolCall{object.Name, arguments}, text[at+int(d.InputOffset()):], true
			}
		}
	}
	return text, ToolCall{}, "", false
}
