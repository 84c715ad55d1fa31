package serve

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"carillon"
	"carillon/data/schema"
	"carillon/job"
	"carillon/predict"
	"carillon/serve/internal/httperr"
)

// chatRequest asks for a chat completion (https://platform.openai.com/docs/api-reference/chat/create).
type chatRequest struct {
	sampling
	Messages    []message         `json:"messages"`
	N           int               `json:"n"`
	Logprobs    bool              `json:"logprobs"`
	TopLogprobs int               `json:"top_logprobs"`
	Tools       []json.RawMessage `json:"tools"`
	ToolChoice  any               `json:"tool_choice"`
	Parallel    *bool             `json:"parallel_tool_calls"`
	Kwargs      job.Kwargs        `json:"chat_template_kwargs"`
}

// message is a message of a request, with the fields that a chat template gets.
type message struct {
	Role      string  `json:"role"`
	Content   content `json:"content"`
	Reasoning string  `json:"reasoning_content,omitempty"`
	Name      string  `json:"name,omitempty"`
	CallID    string  `json:"tool_call_id,omitempty"`
	Calls     []struct {
		ID       string `json:"id"`
		Type     string `json:"type"`
		Function struct {
			Name      string          `json:"name"`
			Arguments json.RawMessage `json:"arguments"`
		} `json:"function"`
	} `json:"tool_calls,omitempty"`
}

// UnmarshalJSON implements json.Unmarshaler. It ignores unknown fields, because clients send the messages of earlier
// responses back with all their fields.
func (m *message) UnmarshalJSON(text []byte) error {
	type plain message
	var extended struct {
		*plain
		Type         string
		Audio        any
		FunctionCall any `json:"function_call"`
	}
	extended.plain = (*plain)(m)
	if err := json.Unmarshal(text, &extended); err != nil {
		return err
	}

	var raw struct{ Content json.RawMessage }
	_ = json.Unmarshal(text, &raw) // The text is an object.

	switch {
	case extended.Audio != nil || extended.FunctionCall != nil:
		return httperr.Unsupported("messages", "this server supports neither audio nor function_call: use text, and tool_calls")
	case extended.Type != "" && extended.Type != "message":
		return httperr.Unsupported("input", "an item has the type %.40q; expected only messages", extended.Type)
	case !slices.Contains(roles, m.Role):
		return httperr.Invalid("messages", "role %.40q; expected one of %q", m.Role, roles)
	case raw.Content == nil && len(m.Calls) == 0:
		return httperr.Invalid("messages", "%.60s has no key content; expected it in every message without tool_calls", text)
	}
	return nil
}

var roles = []string{"system", "developer", "user", "assistant", "tool"}

// content is the text of a message. A client may send a list of parts, which are joined by newlines, as in vLLM.
type content string

// UnmarshalJSON implements json.Unmarshaler.
func (c *content) UnmarshalJSON(text []byte) error {
	var parts oneOrMany[json.RawMessage]
	_ = json.Unmarshal(text, &parts) // Any valid JSON fits this type.

	lines := make([]string, len(parts))
	for i, part := range parts {
		line, ok := textOfPart(part)
		if !ok {
			return httperr.Unsupported("messages", "a content is %.60s; expected a string, or parts of type text with the key text", part)
		}
		lines[i] = line
	}

	*c = content(strings.Join(lines, "\n"))
	return nil
}

// textOfPart returns the text of a part of a message's content, which is either "hi" or {"type": "text", "text": "hi"}.
// ok is false for any other part, such as an image.
func textOfPart(part json.RawMessage) (text string, ok bool) {
	if err := json.Unmarshal(part, &text); err == nil {
		return text, true
	}

	var typed struct {
		Type string
		Text *string
	}
	if err := json.Unmarshal(part, &typed); err != nil || typed.Text == nil {
		return "", false
	}
	return *typed.Text, slices.Contains([]string{"text", "input_text", "output_text"}, typed.Type)
}

// conversationOf converts a request's messages and tools, with the same parser that reads training examples.
func conversationOf(messages []message, tools []json.RawMessage) (c carillon.Conversation, err error) {
	if len(messages) == 0 {
		return c, httperr.Invalid("messages", "missing; expected at least one")
	}
	for _, text := range tools {
		var tool struct{ Function struct{ Name string } }
		if json.Unmarshal(text, &tool) != nil || tool.Function.Name == "" {
			return c, httperr.Invalid("tools", "%.60s; expected a function with a name", text)
		}
	}

	text, err := json.Marshal(object{"messages": messages, "tools": tools})
	if err != nil {
		return c, err
	}
	if c, err = schema.ParseConversation(text); err != nil {
		return c, httperr.Invalid("messages", "%v", err)
	}
	return c, nil
}

// offeredTools returns the tools that the model may call. It refuses a request that forces a tool call or forbids
// parallel calls, because the server cannot enforce either.
func (r chatRequest) offeredTools() ([]json.RawMessage, error) {
	switch {
	case r.ToolChoice == "none":
		return nil, nil
	case r.ToolChoice != nil && r.ToolChoice != "auto":
		return nil, httperr.Unsupported("tool_choice", `this server cannot force a call: expected "auto" or "none"`)
	case len(r.Tools) > 0 && r.Parallel != nil && !*r.Parallel:
		return nil, httperr.Unsupported("parallel_tool_calls", "this server cannot limit the number of calls: omit it")
	}
	return r.Tools, nil
}

func (s *Server) chat(out *stream, r *http.Request) error {
	request := chatRequest{N: 1}
	if err := decode(r, &request); err != nil {
		return err
	}

	tools, err := request.offeredTools()
	if err != nil {
		return err
	}
	conversation, err := conversationOf(request.Messages, tools)
	if err != nil {
		return err
	}

	config, err := request.config(s.config.MaxNewTokens)
	if err != nil {
		return err
	}
	config.Logprobs = request.Logprobs
	config.TopLogprobs = request.TopLogprobs
	config.ChatTemplateKwargs = request.Kwargs

	g := generation{model: request.Model, config: config, choices: request.N, answer: replyTo(conversation)}
	formatter := chatFormatter{stream: request.Stream}
	format := completionFormat{
		sampling:  request.sampling,
		n:         request.N,
		idPrefix:  "chatcmpl-",
		kind:      "chat.completion",
		chunkKind: "chat.completion.chunk",
		choice:    formatter.choice,
	}
	return s.writeCompletion(out, r, format, g)
}

// replyTo returns a function that replies to a conversation. If the conversation has tools, the reply is streamed in
// one piece, after its tool calls have been parsed.
func replyTo(conversation carillon.Conversation) answerFunc {
	return func(ctx context.Context, m *predict.Model, _ int, c carillon.GenerationConfig) (predict.Reply, error) {
		onText := c.OnText
		if len(conversation.Tools) == 0 || onText == nil {
			return m.Generator().Reply(ctx, conversation, c)
		}

		c.OnText = nil
		reply, err := m.Generator().Reply(ctx, conversation, c)
		if reply.Text != "" {
			onText(0, reply.Text)
		}
		return reply, err
	}
}

// chatFormatter formats the choices of a chat completion, one after the other.
type chatFormatter struct {
	stream bool
	begun  bool // whether a chunk of the current choice was sent; only the first chunk names the role
}

// choice returns the fields of one choice of a chat completion. In a stream, it is called with each chunk of text, and
// r is nil until the choice's last chunk.
func (f *chatFormatter) choice(text string, r *predict.Reply) object {
	message := object{"content": text}
	choice := object{}
	if f.stream {
		choice["delta"] = message
	} else {
		choice["message"] = message
		message["refusal"] = nil
	}

	if !f.begun {
		message["role"] = "assistant"
	}
	if r == nil {
		// More chunks of this choice will follow.
		f.begun = true
		return choice
	}
	f.begun = false // The next call belongs to the next choice.

	var calls []object
	for i, c := range r.Calls {
		id := rand.Text()[:9] // Mistral's chat template requires exactly this length.
		calls = append(calls, object{"id": id, "type": "function", "function": object{"name": c.Name, "arguments": c.Arguments}})
		if f.stream {
			calls[i]["index"] = i
		}
	}
	if calls != nil {
		message["tool_calls"] = calls
		message["content"] = orNull(text)
	}

	if r.Logprobs != nil {
		var logprobs []object
		for _, l := range r.Logprobs[:r.Tokens] {
			logprobs = append(logprobs, chatLogprobWithTop(l))
		}
		choice["logprobs"] = object{"content": logprobs, "refusal": nil}
	}
	if r.Probabilities != nil {
		choice["probabilities"] = r.Probabilities
	}
	return choice
}

func chatLogprob(l carillon.Logprob) object {
	return object{"token": l.Token, "logprob": finite(l.Logprob), "bytes": nil}
}

// chatLogprobWithTop formats a token's log-probability, together with the most likely tokens at its position.
func chatLogprobWithTop(l carillon.Logprob) object {
	top := []object{}
	for _, other := range l.Top {
		top = append(top, chatLogprob(other))
	}

	o := chatLogprob(l)
	o["top_logprobs"] = top
	return o
}
