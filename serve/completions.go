package serve

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"carillon"
	"carillon/job"
	"carillon/serve/httperr"
)

// generation holds the fields shared by completion and chat requests
// (https://platform.openai.com/docs/api-reference/chat/create).
type generation struct {
	Model             string            `json:"model"`
	MaxTokens         *int              `json:"max_tokens"`
	MaxCompletion     *int              `json:"max_completion_tokens"`
	Temperature       float64           `json:"temperature"` // 0 by default, as for predict
	TopP              *float64          `json:"top_p"`
	TopK              int               `json:"top_k"`              // as in vLLM
	RepetitionPenalty float64           `json:"repetition_penalty"` // likewise
	Seed              *int64            `json:"seed"`
	Stop              oneOrMany[string] `json:"stop"`
	User              string            `json:"user"` // accepted and ignored
	Stream            bool              `json:"stream"`
	StreamOptions     struct {
		IncludeUsage bool `json:"include_usage"`
	} `json:"stream_options"`
}

// The limits of a request for a completion.
const (
	maxTokens     = 1 << 14
	maxStops      = 16
	maxStopLength = 1 << 10 // bytes
)

func (g generation) config() (c carillon.GenerationConfig, err error) {
	c.Temperature, c.TopK, c.RepetitionPenalty, c.StopStrings = g.Temperature, g.TopK, g.RepetitionPenalty, g.Stop
	c.Seed = uint64(*cmp.Or(g.Seed, new(int64(job.HashName(rand.Text())))))
	c.TopP = *cmp.Or(g.TopP, new(1.0))
	if c.TopP == 0 { // the smallest set of tokens
		c.TopK = 1
	}
	if g.MaxCompletion != nil && g.MaxTokens != nil && *g.MaxCompletion != *g.MaxTokens {
		return c, httperr.Invalid("max_tokens", "it differs from max_completion_tokens; expected only one of them")
	}
	if n := cmp.Or(g.MaxCompletion, g.MaxTokens); n != nil {
		c.MaxNewTokens = *n
		if *n < 1 || *n > maxTokens {
			return c, httperr.Invalid("max_tokens", "%d; expected 1 to %d", *n, maxTokens)
		}
	}
	if len(g.Stop) > maxStops || slices.ContainsFunc(g.Stop, func(s string) bool { return s == "" || len(s) > maxStopLength }) {
		return c, httperr.Invalid("stop", "expected at most %d texts of 1 to %d bytes", maxStops, maxStopLength)
	}
	return c, job.BadInput(c.Check())
}

// message is a message of a chat request. Clients may echo the empty fields of a response in it.
type message struct {
	Role        string          `json:"role"`
	Content     oneOrMany[part] `json:"content"`
	Refusal     *struct{}       `json:"refusal"`
	Annotations []struct{}      `json:"annotations"`
	Audio       any             `json:"audio"`
	Function    any             `json:"function_call"`
	Calls       []any           `json:"tool_calls"`
}

// part is a text, or an object that has one.
type part string

// UnmarshalJSON implements json.Unmarshaler.
func (p *part) UnmarshalJSON(text []byte) error {
	var typed struct{ Type, Text string }
	if json.Unmarshal(text, &typed) == nil && typed.Type == "text" {
		*p = part(typed.Text)
	} else if json.Unmarshal(text, (*string)(p)) != nil {
		return httperr.Invalid("messages", "a content is %.60s; expected a string, or parts of type text", text)
	}
	return nil
}

// roles maps OpenAI's roles to those of chat templates.
var roles = map[string]string{"system": "system", "developer": "system", "user": "user", "assistant": "assistant"}

func conversationOf(messages []message) (all []carillon.Message, err error) {
	for _, m := range messages {
		if roles[m.Role] == "" {
			return nil, httperr.Invalid("messages", "role %.40q; expected one of %q", m.Role, slices.Sorted(maps.Keys(roles)))
		}
		if len(m.Calls) > 0 || m.Function != nil || m.Audio != nil {
			return nil, httperr.Invalid("messages", "this server supports neither tool_calls nor audio: expected only role and content")
		}
		var text strings.Builder
		for _, p := range m.Content {
			text.WriteString(string(p))
		}
		all = append(all, carillon.Message{Role: roles[m.Role], Content: text.String()})
	}
	if all == nil {
		return nil, httperr.Invalid("messages", "missing; expected at least one")
	}
	return all, nil
}

func (s *Server) chat(w http.ResponseWriter, r *http.Request) error {
	var request struct {
		generation
		Messages []message `json:"messages"`
	}
	if err := decode(r, &request); err != nil {
		return err
	}
	messages, err := conversationOf(request.Messages)
	if err != nil {
		return err
	}
	return s.generate(newReply(w, request.generation, true), r,
		func(ctx context.Context, m *carillon.Model, c carillon.GenerationConfig) (carillon.Answer, error) {
			r, err := m.Reply(ctx, carillon.Conversation{Messages: messages}, c)
			return r.Answer, err
		})
}

func (s *Server) complete(w http.ResponseWriter, r *http.Request) error {
	var request struct {
		generation
		Prompt oneOrMany[string] `json:"prompt"`
	}
	if err := decode(r, &request); err != nil {
		return err
	}
	if len(request.Prompt) != 1 {
		return httperr.Invalid("prompt", "%d texts; expected one, or use /v1/predict", len(request.Prompt))
	}
	return s.generate(newReply(w, request.generation, false), r,
		func(ctx context.Context, m *carillon.Model, c carillon.GenerationConfig) (carillon.Answer, error) {
			return m.Complete(ctx, request.Prompt[0], c)
		})
}

// generate lets a model answer. The request's context ends if the client disconnects, and with it the computation.
func (s *Server) generate(
	to *reply, r *http.Request, ask func(context.Context, *carillon.Model, carillon.GenerationConfig) (carillon.Answer, error),
) error {
	config, err := to.config()
	if err != nil {
		return err
	}
	if to.Stream {
		config.OnText = func(_ int, text string) { to.sendChoice(text, nil) }
	}
	var answer carillon.Answer
	err = s.models.Use(r.Context(), to.Model, func(m *carillon.Model) (err error) {
		answer, err = ask(r.Context(), m, config)
		return err
	})
	switch {
	case err == nil:
		return to.finish(answer)
	case !to.begun:
		return err
	case r.Context().Err() == nil:
		to.send(errorObject(s.forClient(r, err)))
	}
	return nil
}

// reply is the answer to a request for a completion: one object, or a stream of server-sent events.
type reply struct {
	generation
	w      http.ResponseWriter
	isChat bool
	head   object // the fields of each object
	begun  bool   // an event was sent
}

func newReply(w http.ResponseWriter, g generation, isChat bool) *reply {
	head := object{"id": "cmpl-" + rand.Text(), "object": "text_completion", "created": time.Now().Unix(), "model": g.Model}
	if isChat {
		head["id"], head["object"] = "chatcmpl-"+rand.Text(), "chat.completion"
		if g.Stream {
			head["object"] = "chat.completion.chunk"
		}
	}
	return &reply{generation: g, w: w, isChat: isChat, head: head}
}

func (r *reply) with(fields object) object {
	maps.Copy(fields, r.head)
	return fields
}

// choices returns the only choice, with a text.
func (r *reply) choices(text string, finishReason any) []object {
	choice := object{"index": 0, "finish_reason": finishReason, "logprobs": nil}
	switch {
	case !r.isChat:
		choice["text"] = text
	case !r.Stream:
		choice["message"] = object{"role": "assistant", "content": text, "refusal": nil}
	case !r.begun:
		choice["delta"] = object{"role": "assistant", "content": text}
	default:
		choice["delta"] = object{"content": text}
	}
	return []object{choice}
}

func (r *reply) sendChoice(text string, finishReason any) {
	r.send(r.with(object{"choices": r.choices(text, finishReason)}))
}

func (r *reply) send(event object) {
	text, _ := json.Marshal(event) // it is only strings and integers
	r.sendData(text)
}

// writeTimeout is how long a client that does not read can hold up the others.
const writeTimeout = 5 * time.Second

// sendData sends an event. If that fails, the server ends the request's context.
func (r *reply) sendData(data []byte) {
	r.w.Header().Set("Content-Type", "text/event-stream")
	control := http.NewResponseController(r.w)
	_ = control.SetWriteDeadline(time.Now().Add(writeTimeout))
	fmt.Fprintf(r.w, "data: %s\n\n", data)
	_ = control.Flush()
	_ = control.SetWriteDeadline(time.Time{})
	r.begun = true
}

func (r *reply) finish(a carillon.Answer) error {
	usage := object{"prompt_tokens": a.PromptTokens, "completion_tokens": a.Tokens, "total_tokens": a.PromptTokens + a.Tokens}
	reason := "stop"
	if a.Cut {
		reason = "length"
	}
	if a.PromptCut {
		r.head["text_cut"] = true // as in /v1/predict
	}
	if !r.Stream {
		return writeJSON(r.w, http.StatusOK, r.with(object{"choices": r.choices(a.Text, reason), "usage": usage}))
	}
	r.sendChoice("", reason)
	if r.StreamOptions.IncludeUsage {
		r.send(r.with(object{"choices": []object{}, "usage": usage}))
	}
	r.sendData([]byte("[DONE]"))
	return nil
}
