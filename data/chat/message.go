package chat

import (
	"encoding/json"
	"slices"

	"carillon/data/ordered"
	"carillon/job"
)

// Message is one turn of a conversation.
type Message struct {
	Role    string // system, user, assistant or tool
	Content string
	Fields  ordered.Object // further fields for the chat template, such as tool_calls
	Loss    Loss           // whether to train on it
	NoLoss  []TextRange    // parts of Content not to train on
}

// Loss says whether a message is trained on.
type Loss int

// The values of Loss.
const (
	LossByRole Loss = iota // trained if the role is assistant
	LossOn                 // always trained
	LossOff                // never trained
	LossInput              // trained only with train_on_inputs
)

// HasLoss reports whether the model learns to generate a message.
func (m Message) HasLoss() bool {
	return m.Loss == LossOn || (m.Loss == LossByRole && m.Role == "assistant")
}

// TextRange is a range of bytes of a text.
type TextRange struct{ From, To int }

// IsEmpty reports whether a message has neither content nor tool calls.
func (m Message) IsEmpty() bool { return m.Content == "" && len(m.Calls()) == 0 }

// Calls returns the names of the functions that a message calls.
func (m Message) Calls() []string { return FunctionNames(m.ToolCalls()) }

// ToolCalls returns the items of the message's tool_calls field, or nil.
func (m Message) ToolCalls() []any {
	calls, _ := m.Fields.Map()[CallsField].([]any)
	return calls
}

// WithCalls returns a copy of the message with its tool calls replaced.
func (m Message) WithCalls(calls []any) Message {
	m.Fields = withField(m.Fields, CallsField, calls)
	return m
}

// withField returns a copy of object with key set to value. The key moves to the end.
func withField(object ordered.Object, key string, value any) ordered.Object {
	others := slices.DeleteFunc(slices.Clone(object), func(f ordered.Field) bool { return f.Key == key })
	return append(others, ordered.Field{Key: key, Value: value})
}

// Text returns the content of a message, followed by one line for each tool call, such as ring({"bell":"tenor"}).
func (m Message) Text() string {
	var calls []ToolCall
	for _, call := range m.ToolCalls() {
		wrapper, _ := call.(ordered.Object)
		function, _ := wrapper.Map()["function"].(ordered.Object)
		name, _ := function.Map()["name"].(string)

		// Ignore the error. Arguments that JSON cannot represent, such as NaN, become "", so an evaluation that
		// compares this text with a generated call finds no match.
		arguments, _ := json.Marshal(function.Map()["arguments"])

		calls = append(calls, ToolCall{Name: name, Arguments: string(arguments)})
	}

	return TextWithCalls(m.Content, calls)
}

// FunctionNames returns the function names in a list of tool definitions or tool calls.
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

// WithSystem prepends a system message to a conversation that has none. An empty system message is not added.
func WithSystem(system string, conversation []Message) []Message {
	hasSystem := len(conversation) > 0 && conversation[0].Role == "system"
	if system == "" || hasSystem {
		return conversation
	}
	return append([]Message{{Role: "system", Content: system}}, conversation...)
}

// CallsField is the field of a message with its tool calls, as OpenAI and transformers name it.
const CallsField = "tool_calls"

// ReasoningFields are the fields of a message in which templates look for its reasoning.
var ReasoningFields = []string{"reasoning_content", "reasoning", "thinking"}

// Conversation is what a template renders.
type Conversation struct {
	Messages []Message
	Tools    []any // what the assistant can call

	// Kwargs are the conversation's own variables for the chat template. They override those of the model.
	Kwargs job.Kwargs
}
