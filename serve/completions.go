package serve

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"time"

	"carillon"
	"carillon/predict"
	"carillon/serve/internal/httperr"
)

// completionRequest asks for a text completion (https://platform.openai.com/docs/api-reference/completions/create).
type completionRequest struct {
	sampling
	Prompt   prompts `json:"prompt"`
	N        int     `json:"n"`
	Echo     bool    `json:"echo"`
	Logprobs *int    `json:"logprobs"` // the number of most likely tokens to list at each position
}

// prompts is decoded from a text, a list of texts, a list of token ids, or a list of such lists.
type prompts []predict.Prompt

// UnmarshalJSON implements json.Unmarshaler.
func (p *prompts) UnmarshalJSON(text []byte) error {
	var texts oneOrMany[string]
	var ids []int32
	var lists [][]int32

	switch {
	case json.Unmarshal(text, &texts) == nil:
		for _, text := range texts {
			*p = append(*p, predict.Prompt{Text: text})
		}
	case bytes.Contains(text, []byte("null")):
		return httperr.Invalid("prompt", "%.40s has a null; expected only texts, or only token ids", text)
	case json.Unmarshal(text, &ids) == nil:
		*p = prompts{{IDs: ids}}
	case json.Unmarshal(text, &lists) == nil:
		for _, ids := range lists {
			*p = append(*p, predict.Prompt{IDs: ids})
		}
	default:
		return httperr.Invalid("prompt", "%.40s; expected a text or token ids, or a list of one of these", text)
	}
	return nil
}

func (s *Server) complete(out *stream, r *http.Request) error {
	request := completionRequest{N: 1}
	if err := decode(r, &request); err != nil {
		return err
	}
	if len(request.Prompt) == 0 {
		return httperr.Invalid("prompt", "missing; expected at least one")
	}

	onlyEcho := request.Echo && request.MaxTokens != nil && *request.MaxTokens == 0
	if onlyEcho {
		request.MaxTokens = nil
	}

	config, err := request.config(s.config.MaxNewTokens)
	if err != nil {
		return err
	}
	if request.Logprobs != nil {
		config.Logprobs = true
		config.TopLogprobs = *request.Logprobs
	}

	// The client controls N, so clamp it to keep the product from overflowing. An N that is out of range is still out of
	// range after clamping, so the request is rejected before anything is generated.
	choices := len(request.Prompt) * min(max(0, request.N), maxChoices+1)
	g := generation{model: request.Model, config: config, choices: choices}
	g.answer = func(ctx context.Context, m *predict.Model, i int, c carillon.GenerationConfig) (predict.Reply, error) {
		a, err := completeOne(ctx, m, request.Prompt[i/request.N], c, request.Echo, onlyEcho)
		return predict.Reply{Answer: a}, err
	}

	format := completionFormat{
		sampling:  request.sampling,
		n:         request.N,
		idPrefix:  "cmpl-",
		kind:      "text_completion",
		chunkKind: "text_completion",
		choice:    textChoice,
	}
	return s.writeCompletion(out, r, format, g)
}

// completeOne generates one choice for a prompt. A text prompt is normally formatted with the model's training template.
// Token ids and echoed prompts are used as they are. If echo is set, the result begins with the prompt. If onlyEcho is
// set too, nothing is generated.
func completeOne(ctx context.Context, m *predict.Model, p predict.Prompt, c carillon.GenerationConfig, echo, onlyEcho bool) (
	carillon.Answer, error,
) {
	if !echo {
		if p.IDs == nil {
			return m.Generator().Complete(ctx, p.Text, c)
		}
		return m.Generator().Continue(ctx, p, c)
	}

	prompt, err := m.Generator().Echo(ctx, p, c)
	if err != nil {
		return carillon.Answer{}, err
	}
	if c.OnText != nil {
		c.OnText(0, prompt.Text)
	}
	if onlyEcho {
		return prompt, nil
	}

	a, err := m.Generator().Continue(ctx, p, c)
	a.Text = prompt.Text + a.Text
	a.Logprobs = slices.Concat(prompt.Logprobs, a.Logprobs)
	return a, err
}

// textChoice returns the fields of one choice of a text completion. In a stream, r is nil until the last chunk.
func textChoice(text string, r *predict.Reply) object {
	if r == nil || r.Logprobs == nil {
		return object{"text": text}
	}

	var tokens, logprobs, tops []any
	for _, l := range r.Logprobs {
		var top object
		if finite(l.Logprob) != nil {
			top = object{l.Token: finite(l.Logprob)}

			// top is keyed by the token's text, which different tokens can share. Go from the least to the most likely
			// token, so that such an entry ends up with the highest log-probability.
			for _, other := range slices.Backward(l.Top) {
				top[other.Token] = finite(other.Logprob)
			}
		}

		tokens = append(tokens, l.Token)
		logprobs = append(logprobs, finite(l.Logprob))
		tops = append(tops, top)
	}

	all := object{"tokens": tokens, "token_logprobs": logprobs, "top_logprobs": tops, "text_offset": r.TextOffsets()}
	return object{"text": text, "logprobs": all}
}

// completionFormat describes the response to a text completion or a chat completion.
type completionFormat struct {
	sampling
	n         int // choices for each prompt
	idPrefix  string
	kind      string // the field "object" of a whole response
	chunkKind string // the field "object" of a streamed chunk

	// choice returns the fields of a choice. In a stream, text is one chunk, and r is nil until the last chunk.
	choice func(text string, r *predict.Reply) object
}

// writeCompletion generates the choices, and sends them as one JSON object or as a stream of server-sent events.
func (s *Server) writeCompletion(out *stream, r *http.Request, c completionFormat, g generation) error {
	// head holds the fields that accompany the choices, in the response or in each chunk. withHead copies it, so a field
	// that is added later, such as "usage", appears only in what is sent after that.
	head := object{"id": c.idPrefix + rand.Text(), "object": c.kind, "created": time.Now().Unix(), "model": c.Model}
	withHead := func(choices ...object) object {
		o := maps.Clone(head)
		o["choices"] = append([]object{}, choices...)
		return o
	}

	if c.Stream {
		head["object"] = c.chunkKind
		g.onText = func(i int, text string) []object { return []object{withHead(c.choiceAt(i, text, nil))} }
		g.onReasoning = func(i int, text string) []object {
			return []object{withHead(withReasoning(c.choiceAt(i, "", nil), text))}
		}
		g.onEnd = func(i int, reply predict.Reply) []object {
			if reply.PromptCut {
				head["text_cut"] = true
			}
			return []object{withHead(c.choiceAt(i, "", &reply))}
		}
	}

	replies, err := s.generate(r, out, g)
	if err != nil {
		return err
	}
	head["usage"] = c.usage(replies)

	if c.Stream {
		if c.StreamOptions.IncludeUsage {
			out.send(withHead())
		}
		out.sendText([]byte("data: [DONE]\n\n"))
		return nil
	}

	var choices []object
	for i, reply := range replies {
		choices = append(choices, withReasoning(c.choiceAt(i, reply.Text, &reply), reply.Reasoning))
		if reply.PromptCut {
			head["text_cut"] = true // This field, which OpenAI's API lacks, says that the prompt was truncated.
		}
	}
	return writeJSON(out.w, http.StatusOK, withHead(choices...))
}

func (c completionFormat) choiceAt(index int, text string, r *predict.Reply) object {
	choice := object{"index": index, "finish_reason": nil, "logprobs": nil}
	maps.Copy(choice, c.choice(text, r))
	if r == nil {
		return choice
	}

	switch {
	case r.Cut:
		choice["finish_reason"] = "length"
	case r.Calls != nil:
		choice["finish_reason"] = "tool_calls"
	default:
		choice["finish_reason"] = "stop"
	}
	return choice
}

// withReasoning adds the field "reasoning_content" beside the text of a choice, as llama.cpp and DeepSeek do. It
// modifies the choice, and returns it.
func withReasoning(choice object, reasoning string) object {
	if reasoning == "" {
		return choice
	}

	holder := choice
	for _, key := range []string{"message", "delta"} {
		if message, ok := choice[key].(object); ok {
			holder = message
		}
	}

	holder["reasoning_content"] = reasoning
	return choice
}

// usage returns the token counts of a response. A prompt counts once, however many choices it has.
func (c completionFormat) usage(replies []predict.Reply) object {
	prompt := 0
	generated := 0
	for i, r := range replies {
		generated += r.Tokens
		if i%c.n == 0 {
			prompt += r.PromptTokens
		}
	}
	return object{"prompt_tokens": prompt, "completion_tokens": generated, "total_tokens": prompt + generated}
}
