package chat

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"carillon/data/ordered"
	"carillon/internal/jinja"
	"carillon/job"
)

// ToolCall is a model's call of a tool.
type ToolCall struct {
	Name      string
	Arguments string // a JSON object
}

// TextWithCalls returns text followed by one line for each call, such as ring({"bell":"tenor"}). The arguments are
// written as canonical JSON, so an evaluation can compare generated and expected calls as strings.
func TextWithCalls(text string, calls []ToolCall) string {
	for _, call := range calls {
		decoder := json.NewDecoder(strings.NewReader(call.Arguments))
		decoder.UseNumber()

		var arguments any
		if decoder.Decode(&arguments) == nil {
			call.Arguments = string(job.Canonical(arguments))
		}

		text = strings.TrimSpace(fmt.Sprintf("%s\n%s(%s)", text, call.Name, call.Arguments))
	}

	return text
}

// ErrCallsNotJSON is wrapped by CallFormat if the template writes tool calls in a syntax other than JSON.
var ErrCallsNotJSON = errors.New("it does not write tool calls as JSON, so they cannot be read from an answer")

// CallFormat extracts tool calls from generated text. It supports templates that write each call as a JSON object
// with a name and arguments, such as the templates of Qwen, Llama 3 and Mistral.
type CallFormat struct {
	names       []string // names of the tools
	open, close string   // the tags around a call, such as <tool_call>; may be ""
}

// lastTag matches a tag such as <tool_call> or [TOOL_CALLS] at the end of a text, and firstTag a tag at its start.
var (
	lastTag  = regexp.MustCompile(`(<[^<>]*>|\[[A-Z_]+\])[\s\[]*$`)
	firstTag = regexp.MustCompile(`^\s*(<[^<>]*>)`)
)

// CallFormat returns the format in which the model will call the tools of x. It returns an error if the template
// ignores the conversation's tools or calls, or does not write calls as JSON.
func (c *Template) CallFormat(x Conversation) (CallFormat, error) {
	c = c.forConversation(x)

	f := CallFormat{names: FunctionNames(x.Tools)}
	if err := c.checkTools(c.complete(x)); err != nil {
		return f, err
	}
	if f.names == nil {
		return f, nil
	}

	// Render an example call, and look at the tags around it.
	text, err := c.render(withCallIDs(probeCall()), x.Tools, noGenerationPrompt)
	if err != nil {
		return f, err
	}

	before, _, after, found := CallFormat{names: []string{probeTool}}.cut(text)
	if !found {
		return f, fmt.Errorf("chat template %s: %w", c.name, ErrCallsNotJSON)
	}

	if tag := lastTag.FindStringSubmatch(before); tag != nil {
		f.open = tag[1]
	}
	if tag := firstTag.FindStringSubmatch(after); tag != nil {
		f.close = tag[1]
	}
	return f, nil
}

// Parse splits a generated answer into plain text and tool calls. Malformed calls and calls of unknown tools remain
// in the text.
func (f CallFormat) Parse(answer string) (text string, calls []ToolCall) {
	before, call, after, found := f.cut(answer)
	if !found {
		return answer, nil
	}

	// Collect the calls, and the gaps before, between and after them, without the calls' tags.
	withoutClosingTag := func(gap string) string { return strings.TrimPrefix(strings.TrimSpace(gap), f.close) }
	withoutOpeningTag := func(gap string) string { return strings.TrimSuffix(strings.TrimRight(gap, "[ \n"), f.open) }
	var gaps []string
	for found {
		calls = append(calls, call)
		gaps = append(gaps, withoutOpeningTag(withoutClosingTag(before)))
		before, call, after, found = f.cut(after)
	}
	gaps = append(gaps, withoutClosingTag(before)) // Without a further call, cut has returned all remaining text.

	var lines []string
	for _, gap := range gaps {
		isListPunctuation := strings.Trim(gap, "[],; \n") == ""
		if !isListPunctuation {
			lines = append(lines, strings.TrimSpace(gap))
		}
	}
	return strings.Join(lines, "\n"), calls
}

// cut is like strings.Cut, with the first tool call in text as the separator.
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
		err := d.Decode(&object)
		isCall := err == nil && slices.Contains(f.names, object.Name)
		if !isCall {
			continue
		}

		for _, arguments := range []string{string(object.Arguments), string(object.Parameters)} {
			if strings.HasPrefix(arguments, "{") {
				return text[:at], ToolCall{Name: object.Name, Arguments: arguments}, text[at+int(d.InputOffset()):], true
			}
		}
	}
	return text, ToolCall{}, "", false
}

const probeTool = "ring_bell"

// probeCall returns a conversation that shows how a template writes a call.
func probeCall() []Message {
	arguments := ordered.Object{{Key: "bell", Value: "tenor"}}
	function := ordered.Object{{Key: "name", Value: probeTool}, {Key: "arguments", Value: arguments}}
	call := ordered.Object{{Key: "type", Value: "function"}, {Key: "function", Value: function}}

	return []Message{{Role: "user", Content: "ring"}, Message{Role: "assistant"}.WithCalls([]any{call})}
}

// withCallIDs gives each tool call without an id one such as "call00001", and assigns the same ids to the tool results that
// follow, in order. Mistral's templates require ids of nine characters, but datasets in ShareGPT's format have no ids.
func withCallIDs(messages []Message) []Message {
	messages = slices.Clone(messages)

	count := 0
	var unanswered []string

	for i, m := range messages {
		if m.Role == "tool" && len(unanswered) > 0 {
			messages[i].Fields = withField(m.Fields, "tool_call_id", unanswered[0])
			unanswered = unanswered[1:]
			continue
		}

		unanswered = nil
		calls := slices.Clone(m.ToolCalls())
		for j, call := range calls {
			if object, ok := call.(ordered.Object); ok && object.Map()["id"] == nil {
				count++
				id := fmt.Sprintf("call%05d", count)
				calls[j] = withField(object, "id", id)
				unanswered = append(unanswered, id)
			}
		}

		if unanswered != nil {
			messages[i] = m.WithCalls(calls)
		}
	}

	return messages
}

// toJSON formats a value as chat templates format tool arguments. Parsing this constant cannot fail.
var toJSON, _ = jinja.Parse("{{ value if value is string else value | tojson }}")

// JSONText formats a value of a record as chat templates do, which is as Python's json.dumps does with ensure_ascii=False.
func JSONText(value any) (string, error) {
	return toJSON.Render(map[string]any{"value": templateValue(value)})
}

// withTextArguments returns the messages with the arguments of their calls as JSON text, which DeepSeek's templates expect.
func withTextArguments(messages []Message) []Message {
	messages = slices.Clone(messages)

	for i, m := range messages {
		calls := slices.Clone(m.ToolCalls())
		for j, call := range calls {
			wrapper, _ := call.(ordered.Object)
			function, _ := wrapper.Map()["function"].(ordered.Object)

			// On error, the arguments stay unchanged, and the chat template rejects them later.
			if text, err := JSONText(function.Map()["arguments"]); err == nil {
				calls[j] = withField(wrapper, "function", withField(function, "arguments", text))
			}
		}

		if len(calls) > 0 {
			messages[i] = m.WithCalls(calls)
		}
	}

	return messages
}
