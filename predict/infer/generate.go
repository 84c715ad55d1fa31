package infer

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"carillon/backend"
	"carillon/data/chat"
	"carillon/internal/timeslice"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/model/decoding"
)

// GenerationConfig holds the options for text generation.
type GenerationConfig struct {
	// MaxNewTokens is the maximum number of tokens to generate. If it is 0, the limit is the length of the longest
	// answer that the model was trained on, reduced to what fits into the model's context.
	MaxNewTokens int
	// DefaultLength stands in for the length of the longest training answer, if the model does not record it.
	// 0 means 64 tokens.
	DefaultLength int
	// UpTo, if positive, is used instead of MaxNewTokens. They differ if the context is too short for that many
	// tokens: MaxNewTokens causes an error, whereas UpTo is reduced to fit.
	UpTo         int
	Logprobs     bool     // whether answers include log-probabilities
	TopLogprobs  int      // the number of most probable tokens to list at each position
	ChatTemplate string   // a replacement for the model's template, like a recipe's chat_template
	StopStrings  []string // strings that end an answer, and are not part of it
	decoding.Strategy

	// ChatTemplateKwargs are variables for the chat template, in addition to those that the model was trained with.
	// A variable that the template never reads is an error.
	ChatTemplateKwargs job.Kwargs

	// Alone keeps a server from batching this request with others on a GPU or TPU, where that would change its rounding.
	Alone bool

	// OnText, if set, is called with the prompt's index and each piece of the answer, as soon as the piece is final.
	// With beam search, that is only when the answer is complete.
	OnText func(prompt int, text string)
	// OnReasoning, if set, is called in the same way with the reasoning that precedes an answer.
	OnReasoning func(prompt int, text string)

	// KeepUnparsedCalls applies to chat templates whose tool calls are not JSON, and so cannot be parsed. If it is
	// set, the calls remain in the answer's text. Otherwise a conversation with tools is an error.
	KeepUnparsedCalls bool

	// choose, if set, replaces sampling: it picks the next token for the prompt with the given index.
	choose func(prompt int, logits []float32) int32
}

// Answer is a generated text.
type Answer struct {
	Text         string
	Reasoning    string // what the model wrote before Text, between the chat template's tags for reasoning
	Tokens       int    // the number of generated tokens
	PromptTokens int
	Cut          bool // whether the answer reached the length limit
	PromptCut    bool // whether the input of an encoder-decoder model was truncated

	Logprobs []Logprob       // one entry per token, including a final end-of-text token
	Calls    []chat.ToolCall // the tool calls, which are removed from Text
}

// PromptError says what is wrong with one prompt of several.
type PromptError = model.PromptError

// ErrTooLong matches the error for a text that has more tokens than the model accepts.
var ErrTooLong = model.ErrTooLong

// prompt is a tokenized request, with the stop tokens and formats that are needed to end and parse its answer.
type prompt struct {
	tokens    []int32
	stops     []int32 // tokens that end the answer, and are left out of its text
	cut       bool    // whether tokens was truncated
	calls     chat.CallFormat
	reasoning job.ReasoningTags
}

// isEndedBy reports whether the generated tokens end with a stop token.
func (p prompt) isEndedBy(added []int32) bool { return slices.Contains(p.stops, added[len(added)-1]) }

// prompt tokenizes a text, and adds the same special tokens as in training. For a decoder-only model it adds only
// the leading ones, such as BOS, because the model has to continue the text.
func (a *Model) prompt(text string) prompt {
	tokens := a.tok.Encode(text, nil)
	withSpecial := a.tok.AddSpecialTokens(tokens, nil)

	if a.isSeq2Seq() {
		excess := min(len(tokens), max(0, len(withSpecial)-a.Input.Limit(a.Context())))
		kept := a.Input.TruncationSide.Truncate(tokens, len(tokens)-excess)
		return prompt{tokens: a.tok.AddSpecialTokens(kept, nil), stops: a.stopTokens(), cut: excess > 0}
	}

	// Count the leading special tokens: add the special tokens around a dummy ID, and see where that ID ends up.
	const marker = -1
	leading := slices.Index(a.tok.AddSpecialTokens([]int32{marker}, nil), marker)

	// A text that came from a chat template may already start with the special tokens. Do not add them twice.
	hasLeading := leading <= len(tokens) && slices.Equal(tokens[:leading], withSpecial[:leading])
	if hasLeading {
		return prompt{tokens: tokens, stops: a.stopTokens()}
	}
	return prompt{tokens: withSpecial[:leading+len(tokens)], stops: a.stopTokens()}
}

// isSeq2Seq reports whether this is an encoder-decoder model, such as T5.
func (a *Model) isSeq2Seq() bool { return a.session().Task() == tasks.Seq2SeqLM }

// generate answers prompts in batches. All batches are padded to the same length, to reuse one compiled program.
func (a *Model) generate(ctx context.Context, prompts []prompt, config GenerationConfig) ([]Answer, error) {
	if err := cmp.Or(ctx.Err(), a.tok.Err()); err != nil {
		return nil, err
	}
	if task := a.session().Task(); task.Output() != tasks.NextTokens && !a.isSeq2Seq() {
		return nil, fmt.Errorf("the model of %s is for task_type %s and does not generate text", a.dir, task)
	}

	tokens := make([][]int32, len(prompts))
	for i, p := range prompts {
		tokens[i] = p.tokens
	}

	streamers := a.newStreamers(prompts, config)
	settings := a.streamConfig(ctx, prompts, streamers, config)

	answers := make([]Answer, len(prompts))
	if config.Logprobs {
		settings.OnLogits = func(i int, token int32, logits []float32) {
			answers[i].Logprobs = append(answers[i].Logprobs, a.logprobOf(token, logits, config.TopLogprobs))
		}
	}

	added, err := a.generateTokens(ctx, tokens, settings, config.Alone)
	if err != nil {
		return nil, err
	}

	for i, s := range streamers {
		answer := &answers[i]
		answer.Text, answer.Calls = prompts[i].calls.Parse(s.finish())
		answer.Reasoning = s.reasoning.String()
		answer.Tokens = s.tokens
		answer.PromptTokens = len(tokens[i])
		answer.PromptCut = prompts[i].cut

		reachedLimit := len(added[i]) == config.MaxNewTokens
		answer.Cut = reachedLimit && !s.stopped && !prompts[i].isEndedBy(added[i])
	}
	return answers, cmp.Or(ctx.Err(), a.tok.Err())
}

// generateTokens returns the new tokens of each prompt. A single prompt shares its steps with the model's other callers, unless that
// would change its answer on a CPU.
func (a *Model) generateTokens(ctx context.Context, prompts [][]int32, c decoding.Config, alone bool) ([][]int32, error) {
	if err := timeslice.Reserve(ctx); err != nil {
		return nil, err
	}

	session, err := a.Session()
	if err != nil {
		return nil, err
	}

	be := session.Backend()
	mayShare := be.AddsInOrder() || (backend.IsDevice(be.Kind()) && !alone)
	if !mayShare || len(prompts) != 1 || c.Beams() > 1 {
		return session.Generate(prompts, c)
	}

	if a.batcher == nil {
		a.batcher = session.NewBatcher()
	}

	// Cancelling one request must not interrupt a step that others need.
	added, err := a.batcher.Generate(prompts[0], c, model.Caller{
		Yield:  a.yield(context.WithoutCancel(ctx)),
		Pass:   func() { timeslice.Block(ctx, func() {}) },
		Follow: func(wait func()) { timeslice.Follow(ctx, wait) },
	})
	return [][]int32{added}, err
}

// yield returns a callback with which a long computation pauses to let other requests run. They may load a different
// adapter into the shared session, so the callback restores this model's adapter before it returns.
func (a *Model) yield(ctx context.Context) func() error {
	return func() error {
		if err := timeslice.Yield(ctx); err != nil {
			return err
		}
		_, err := a.Session()
		return err
	}
}

// newStreamers returns a streamer for the answer to each prompt.
func (a *Model) newStreamers(prompts []prompt, config GenerationConfig) []*textStreamer {
	streamers := make([]*textStreamer, len(prompts))
	for i, p := range prompts {
		streamers[i] = &textStreamer{
			decoder:    chat.NewReasoningParser(a.tok, p.reasoning, p.tokens),
			stopTokens: p.stops,
			stops:      config.StopStrings,
		}

		if config.OnReasoning != nil {
			streamers[i].onReasoning = func(text string) { config.OnReasoning(i, text) }
		}
		if config.OnText != nil {
			streamers[i].onText = func(text string) { config.OnText(i, text) }
		}
	}
	return streamers
}

// streamConfig returns a decoding.Config that pushes each generated token to its prompt's streamer.
func (a *Model) streamConfig(ctx context.Context, prompts []prompt, streamers []*textStreamer, config GenerationConfig) decoding.Config {
	c := decoding.Config{MaxNewTokens: config.MaxNewTokens, StopToken: -1, Strategy: config.Strategy, Choose: config.choose}
	if eos, ok := a.tok.EOS(); ok {
		c.StopToken = eos
	}

	c.Yield = a.yield(ctx)
	c.OnToken = func(i int, token int32) { streamers[i].push(token) }
	c.IsComplete = func(i int, added []int32) bool {
		if ctx.Err() != nil || prompts[i].isEndedBy(added) {
			return true
		}

		if config.NumBeams > 1 {
			// The streamer does not see the candidates of a beam search, so look for the stop strings here.
			_, text := chat.NewReasoningParser(a.tok, prompts[i].reasoning, prompts[i].tokens).Decode(added)
			_, found := cutAtStop(text, config.StopStrings)
			return found
		}
		return streamers[i].stopped
	}
	return c
}
