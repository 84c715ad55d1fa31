package chat

import (
	"carillon/data/ordered"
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
func (m Message) Calls() []string {
	calls, _ := m.Fields.Map()[CallsField].([]any)
	return FunctionNames(calls)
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
