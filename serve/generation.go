package serve

import (
	"cmp"
	"context"
	"crypto/rand"
	"math"
	"net/http"
	"slices"

	"carillon"
	"carillon/internal/timeslice"
	"carillon/job"
	"carillon/job/rng"
	"carillon/predict"
	"carillon/serve/internal/httperr"
)

// sampling holds the parameters that all requests for generated text have
// (https://platform.openai.com/docs/api-reference/chat/create).
type sampling struct {
	Model             string            `json:"model"`
	MaxTokens         *float64          `json:"max_tokens"` // a float, because some clients write 16.0
	MaxCompletion     *float64          `json:"max_completion_tokens"`
	MaxOutput         *float64          `json:"max_output_tokens"`
	Temperature       float64           `json:"temperature"` // 0 (greedy) by default, as in `carillon predict`
	TopP              *float64          `json:"top_p"`
	TopK              int               `json:"top_k"`              // an extension of vLLM
	RepetitionPenalty float64           `json:"repetition_penalty"` // an extension of vLLM
	Seed              *int64            `json:"seed"`
	Stop              oneOrMany[string] `json:"stop"`
	Stream            bool              `json:"stream"`
	StreamOptions     struct {
		IncludeUsage bool `json:"include_usage"`
		Obfuscation  bool `json:"include_obfuscation"` // ignored
	} `json:"stream_options"`
}

// The limits of a request for generated text.
const (
	maxStops       = 16
	maxStopLength  = 1 << 10 // bytes
	maxChoices     = 256     // the number of prompts times the parameter n
	maxTopLogprobs = 20
	maxLogprobs    = 1 << 17 // log-probabilities in a response, including the top tokens
)

// tokenLimit returns the value of max_completion_tokens, max_output_tokens or max_tokens. It returns -1 for no limit:
// if none is set, or if the client has sent -1, as llama.cpp's clients do.
func (p sampling) tokenLimit() (int, error) {
	firstSet := cmp.Or(p.MaxCompletion, p.MaxOutput, p.MaxTokens)
	if firstSet == nil {
		return -1, nil
	}

	n := *firstSet
	if p.MaxTokens != nil && *p.MaxTokens != n {
		return 0, httperr.Invalid("max_tokens", "it differs from another limit of the request; expected only one")
	}
	if n < -1 || n != math.Trunc(n) {
		return 0, httperr.Invalid("max_tokens", "%v; expected 1 or more", n)
	}
	return int(min(n, math.MaxInt32)), nil
}

// config returns the request's generation settings. serverLimit is the operator's maximum number of new tokens.
func (p sampling) config(serverLimit int) (c carillon.GenerationConfig, err error) {
	clientLimit, err := p.tokenLimit()
	if err != nil {
		return c, err
	}
	if clientLimit == 0 {
		return c, httperr.Invalid("max_tokens", "0; expected 1 or more")
	}

	hasBadStop := slices.ContainsFunc(p.Stop, func(s string) bool { return s == "" || len(s) > maxStopLength })
	if len(p.Stop) > maxStops || hasBadStop {
		return c, httperr.Invalid("stop", "expected at most %d texts of 1 to %d bytes", maxStops, maxStopLength)
	}

	if p.TopP != nil && (*p.TopP < 0 || *p.TopP > 1) {
		return c, httperr.Invalid("top_p", "%v; expected 0 to 1", *p.TopP)
	}
	if p.TopK < -1 {
		return c, httperr.Invalid("top_k", "%d; expected 1 or more, or else 0 or -1 for all tokens", p.TopK)
	}

	c.UpTo = serverLimit
	if clientLimit > 0 {
		c.UpTo = min(clientLimit, serverLimit)
	}

	c.StopStrings = p.Stop
	c.Temperature = p.Temperature
	c.RepetitionPenalty = p.RepetitionPenalty

	c.Seed = rng.HashName(rand.Text())
	if p.Seed != nil {
		c.Seed = uint64(*p.Seed)
		c.Alone = true
	}

	// Greedy decoding ignores top_k and top_p.
	if c.Temperature != 0 {
		c.TopK = max(0, p.TopK)
		c.TopP = 1
		if p.TopP != nil {
			c.TopP = *p.TopP
		}

		// A top_p of 0 keeps only the most likely token.
		if c.TopP == 0 {
			c.TopK = 1
		}
	}

	return c, job.BadInput(c.Check())
}

// answerFunc generates the choice with the given index. A choice is one of the completions in a response.
type answerFunc func(ctx context.Context, m *predict.Model, choice int, c carillon.GenerationConfig) (predict.Reply, error)

// generation describes the choices that a request asks for. They are computed one after the other.
type generation struct {
	model   string
	config  carillon.GenerationConfig
	choices int
	answer  answerFunc

	// These callbacks format server-sent events: for a piece of text, a piece of reasoning, and the end of a choice.
	// They are all nil if the response is not streamed.
	onText      func(choice int, text string) []object
	onReasoning func(choice int, text string) []object // may be nil
	onEnd       func(choice int, r predict.Reply) []object
}

func (g generation) isStreamed() bool { return g.onEnd != nil }

func (g generation) check() error {
	if g.choices < 1 || g.choices > maxChoices {
		return httperr.Invalid("n", "expected 1 to %d choices for all prompts together", maxChoices)
	}
	if n := g.config.TopLogprobs; n < 0 || n > maxTopLogprobs {
		return httperr.Invalid("logprobs", "%d alternatives; expected 0 to %d", n, maxTopLogprobs)
	}
	return nil
}

// generate computes the choices, and sends their events to out if g is streamed. It stops if the client disconnects.
func (s *Server) generate(r *http.Request, out *stream, g generation) (replies []predict.Reply, err error) {
	if err := g.check(); err != nil {
		return nil, err
	}

	err = s.models.Use(r.Context(), g.model, func(ctx context.Context, m *predict.Model) error {
		logprobs := 0
		for i := range g.choices {
			config := g.config
			config.Seed += uint64(i)
			if g.isStreamed() {
				config.OnText = func(_ int, text string) { out.send(g.onText(i, text)...) }
			}
			if g.onReasoning != nil {
				config.OnReasoning = func(_ int, text string) { out.send(g.onReasoning(i, text)...) }
			}

			reply, err := g.answer(ctx, m, i, config)
			if err != nil {
				return err
			}
			if err := timeslice.Yield(ctx); err != nil {
				return err
			}

			logprobs += len(reply.Logprobs) * (1 + config.TopLogprobs)
			if logprobs > maxLogprobs {
				return httperr.Invalid("logprobs", "the response would have more than %d: send fewer prompts at once", maxLogprobs)
			}

			s.monitor.tokens.WithLabelValues("prompt").Add(float64(reply.PromptTokens))
			s.monitor.tokens.WithLabelValues("generated").Add(float64(reply.Tokens))

			replies = append(replies, reply)
			if g.isStreamed() {
				out.send(g.onEnd(i, reply)...)
			}
		}
		return nil
	})
	return replies, err
}

// finite converts a log-probability for JSON, which has neither NaN nor infinity. NaN becomes null, and other values
// are clamped to at least -9999, as at OpenAI.
func finite(logprob float64) any {
	if math.IsNaN(logprob) {
		return nil
	}
	return max(logprob, -9999)
}
