package chat

import (
	"encoding/json"
	"slices"

	"carillon/internal/data/ordered"
)

// Message is one turn of a conversation.
type Message struct {
	Role    string // system, user, assistant or tool
	Content string
	Fields  ordered.Object // others, such as tool_calls, for the chat template
	Loss    Loss           // whether to train on it
	NoLoss  []TextRange    // parts of Content not to train on
}

// Loss says whether a message is trained on.
type Loss int

// The values of Loss.
const (
	LossByRole Loss = iota // if the assistant says it
	LossOn
	LossOff
	LossInput // none, unless train_on_inputs
)

// HasLoss reports whether the model learns to generate a message.
func (m Message) HasLoss() bool {
	return m.Loss == LossOn || m.Loss == LossByRole && m.Role == "assistant"
}

// TextRange is a range of bytes of a text.
type TextRange struct{ From, To int }

// IsEmpty reports whether a message says nothing.
func (m Message) IsEmpty() bool { return m.Content == "" && len(m.Calls()) == 0 }

// Calls returns the names of the functions that a message calls.
func (m Message) Calls() []string { return FunctionNames(m.ToolCalls()) }

// ToolCalls returns the calls of a message, as a template gets them.
func (m Message) ToolCalls() []any {
	calls, _ := m.Fields.Map()[CallsField].([]any)
	return calls
}

// WithCalls returns the message with other calls.
func (m Message) WithCalls(calls []any) Message {
	m.Fields = withField(m.Fields, CallsField, calls)
	return m
}

// withField returns a copy of an object in which a key has a value.
func withField(object ordered.Object, key string, value any) ordered.Object {
	others := slices.DeleteFunc(slices.Clone(object), func(f ordered.Field) bool { return f.Key == key })
	return append(others, ordered.Field{Key: key, Value: value})
}

// Text returns the content of a message and its calls, as TextWithCalls writes them.
func (m Message) Text() string {
	var calls []ToolCall
	for _, call := range m.ToolCalls() {
		wrapper, _ := call.(ordered.Object)
		function, _ := wrapper.Map()["function"].(ordered.Object)
		name, _ := function.Map()["name"].(string)
		arguments, _ := json.Marshal(function.Map()["arguments"]) // Arguments without JSON, such as NaN, equal no answer's.

		calls = append(calls, ToolCall{Name: name, Arguments: string(arguments)})
	}

	return TextWithCalls(m.Content, calls)
}

// FunctionNames returns the names of tools, or of calls.
func FunctionNames(tools []any) (names []string) {
	for _, t := range tools {
		tool, _ := t.(ordered.Object)
		function, ok := tool.Map()["function"].(ordered.Object)
		if !ok {
			function = tool
		}
		if name, ok := function.Map()["name"].(string); ok {
			names = append(names, name)
		}
	}
	return names
}

// WithSystem puts a system message before a conversation, unless it is "" or the conversation has its own.
func WithSystem(system string, conversation []Message) []Message {
	if system == "" || len(conversation) > 0 && conversation[0].Role == "system" {
		return conversation
	}
	return append([]Message{{Role: "system", Content: system}}, conversation...)
}

// CallsField is the field of a message with its tool calls, as OpenAI and transformers name it.
const CallsField = "tool_calls"

// Conversation is what a template renders.
type Conversation struct {
	Messages []Message
	Tools    []any // what the assistant can call
}
