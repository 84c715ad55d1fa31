package serve

import (
	"crypto/rand"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"time"

	"carillon/predict"
)

// responseRequest is a request of the Responses API (https://platform.openai.com/docs/api-reference/responses/create).
// Only text is supported, and responses are not stored.
type responseRequest struct {
	sampling
	Input        responseInput `json:"input"`
	Instructions content       `json:"instructions"`
}

// responseInput is decoded from a list of messages, or from the text of a single user message.
type responseInput []message

// UnmarshalJSON implements json.Unmarshaler.
func (in *responseInput) UnmarshalJSON(text []byte) error {
	if text[0] == '"' {
		*in = responseInput{{Role: "user"}}
		return json.Unmarshal(text, &(*in)[0].Content)
	}

	var items []json.RawMessage
	if err := json.Unmarshal(text, &items); err != nil {
		return err
	}

	for _, item := range items {
		// Clients send all items of an earlier response back. Skip its reasoning, which OpenAI also hides from the model.
		var typed struct{ Type string }
		if json.Unmarshal(item, &typed) == nil && typed.Type == "reasoning" {
			continue
		}

		var m message
		if err := json.Unmarshal(item, &m); err != nil {
			return err
		}
		*in = append(*in, m)
	}
	return nil
}

func (s *Server) respond(out *stream, r *http.Request) error {
	var request responseRequest
	if err := decode(r, &request); err != nil {
		return err
	}
	if request.Instructions != "" {
		request.Input = slices.Insert(request.Input, 0, message{Role: "system", Content: request.Instructions})
	}

	conversation, err := conversationOf(request.Input, nil)
	if err != nil {
		return err
	}
	config, err := request.config(s.config.MaxNewTokens)
	if err != nil {
		return err
	}

	formatter := &responseFormatter{request: request, id: rand.Text(), created: time.Now().Unix()}
	g := generation{model: request.Model, config: config, choices: 1, answer: replyTo(conversation)}
	if request.Stream {
		g.onText = formatter.onText
		g.onEnd = formatter.onEnd
	}

	replies, err := s.generate(r, out, g)
	if err != nil {
		return err
	}
	if request.Stream {
		return nil
	}
	return writeJSON(out.w, http.StatusOK, formatter.response(&replies[0]))
}

// responseFormatter formats a response and its events. Its methods take a nil reply while the response is in progress.
type responseFormatter struct {
	request responseRequest
	id      string
	created int64
	events  int // the number of events so far
}

func statusOf(r *predict.Reply) string {
	switch {
	case r == nil:
		return "in_progress"
	case r.Cut:
		return "incomplete"
	}
	return "completed"
}

func outputText(text string) object {
	return object{"type": "output_text", "text": text, "annotations": []object{}}
}

func (f *responseFormatter) item(r *predict.Reply) object {
	item := object{"id": "msg_" + f.id, "type": "message", "role": "assistant", "status": statusOf(r), "content": []object{}}
	if r != nil {
		item["content"] = []object{outputText(r.Text)}
	}
	return item
}

func (f *responseFormatter) response(r *predict.Reply) object {
	o := object{
		"id":                  "resp_" + f.id,
		"object":              "response",
		"created_at":          f.created,
		"model":               f.request.Model,
		"status":              statusOf(r),
		"output":              []object{},
		"error":               nil,
		"incomplete_details":  nil,
		"instructions":        orNull(f.request.Instructions),
		"tools":               []object{},
		"tool_choice":         "auto",
		"parallel_tool_calls": true,
		"store":               false,
		"temperature":         f.request.Temperature,
		"top_p":               f.request.TopP,
		"metadata":            object{},
	}
	if r == nil {
		return o
	}

	output := []object{f.item(r)}
	if r.Reasoning != "" {
		// Streamed events refer to the message as output_index 0. The message must therefore stay first, and the
		// reasoning goes after it.
		content := []object{{"type": "reasoning_text", "text": r.Reasoning}}
		output = append(output, object{"id": "rs_" + f.id, "type": "reasoning", "summary": []object{}, "content": content})
	}

	o["output"] = output
	o["usage"] = object{
		"input_tokens":          r.PromptTokens,
		"output_tokens":         r.Tokens,
		"total_tokens":          r.PromptTokens + r.Tokens,
		"input_tokens_details":  object{"cached_tokens": 0, "cache_write_tokens": 0},
		"output_tokens_details": object{"reasoning_tokens": 0},
	}
	if r.Cut {
		o["incomplete_details"] = object{"reason": "max_output_tokens"}
	}
	if r.PromptCut {
		o["text_cut"] = true // This field, which OpenAI's API lacks, says that the prompt was truncated.
	}
	return o
}

// event returns the next event of the stream, and advances the sequence number.
func (f *responseFormatter) event(name string, fields object) object {
	e := object{"type": "response." + name, "sequence_number": f.events}
	isAboutMessage := fields["response"] == nil
	if isAboutMessage {
		maps.Copy(e, object{"item_id": "msg_" + f.id, "output_index": 0, "content_index": 0})
	}
	maps.Copy(e, fields)

	f.events++
	return e
}

// opening returns the events that begin a stream, or nil if the stream has begun.
func (f *responseFormatter) opening() []object {
	if f.events > 0 {
		return nil
	}
	return []object{
		f.event("created", object{"response": f.response(nil)}),
		f.event("in_progress", object{"response": f.response(nil)}),
		f.event("output_item.added", object{"item": f.item(nil)}),
		f.event("content_part.added", object{"part": outputText("")}),
	}
}

func (f *responseFormatter) onText(_ int, text string) []object {
	return append(f.opening(), f.event("output_text.delta", object{"delta": text, "logprobs": []object{}}))
}

func (f *responseFormatter) onEnd(_ int, r predict.Reply) []object {
	return append(f.opening(),
		f.event("output_text.done", object{"text": r.Text, "logprobs": []object{}}),
		f.event("content_part.done", object{"part": outputText(r.Text)}),
		f.event("output_item.done", object{"item": f.item(&r)}),
		f.event(statusOf(&r), object{"response": f.response(&r)}),
	)
}
