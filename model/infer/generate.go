package infer

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"carillon/data/chat"
	"carillon/internal/model/decoding"
	"carillon/internal/timeslice"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model"
)

// GenerationConfig says how texts are continued, or answered by a model with a decoder.
type GenerationConfig struct {
	// MaxNewTokens is the most tokens to add. With 0 an answer may be as long as the longest trained one, or else as
	// DefaultLength, or else 64 tokens, as far as the model's context has room.
	MaxNewTokens, DefaultLength int
	// UpTo replaces MaxNewTokens if it is above 0. An answer ends sooner if the context is full, which is then no error.
	UpTo         int
	Logprobs     bool     // answers have them
	TopLogprobs  int      // alternatives for each token
	ChatTemplate string   // replaces the model's own; it takes what a recipe's chat_template does
	StopStrings  []string // each ends a text and is left out, as is the end-of-text token
	decoding.Strategy

	// ChatTemplateKwargs are added to those that the model was trained with. It is an error if the template never reads one.
	ChatTemplateKwargs job.Kwargs

	// OnText, unless it is nil, gets a prompt's number and each piece of its answer as
	// soon as that is final: with several beams, when the answer is complete.
	OnText func(prompt int, text string)
	// OnReasoning is OnText for the reasoning before an answer.
	OnReasoning func(prompt int, text string)

	// KeepUnparsedCalls leaves tool calls in the text if the chat template does not write them as JSON. Otherwise tools are an
	// error with such a template.
	KeepUnparsedCalls bool

	choose func(prompt int, logits []float32) int32 // decoding.Config.Choose
}

// Answer is a generated text.
type Answer struct {
	Text         string
	Reasoning    string // what the model wrote before Text, between the chat template's tags for reasoning
	Tokens       int    // generated for it
	PromptTokens int
	Cut          bool // it reached the length limit
	PromptCut    bool // the source was too long for a model with a decoder, and was truncated

	Logprobs []Logprob       // of its tokens, and of the end-of-text token if that has ended it
	Calls    []chat.ToolCall // of the conversation's tools; Text is without them
}

// PromptError says what is wrong with one prompt of several.
type PromptError = model.PromptError

// ErrTooLong is in the chain of the error for a text that has more tokens than a model takes.
var ErrTooLong = model.ErrTooLong

// prompt is the tokens that an answer follows.
type prompt struct {
	tokens    []int32
	stops     []int32 // each ends the answer, and is left out of its text
	cut       bool
	calls     chat.CallFormat
	reasoning job.ReasoningTags
}

// isEndedBy reports whether the last of the added tokens ends the answer.
func (p prompt) isEndedBy(added []int32) bool { return slices.Contains(p.stops, added[len(added)-1]) }

// prompt tokenizes a text, with the special tokens that examples have in training. A text
// to be continued gets only those in front of it.
func (a *Model) prompt(text string) prompt {
	tokens := a.tok.Encode(text, nil)
	around := a.tok.AddSpecialTokens(tokens, nil)
	if a.isSeq2Seq() {
		excess := min(len(tokens), max(0, len(around)-a.Input.Limit(a.Context())))
		kept := a.Input.TruncationSide.Truncate(tokens, len(tokens)-excess)
		return prompt{tokens: a.tok.AddSpecialTokens(kept, nil), stops: a.stopTokens(), cut: excess > 0}
	}
	const marker = -1 // not a token
	front := slices.Index(a.tok.AddSpecialTokens([]int32{marker}, nil), marker)
	if front <= len(tokens) && slices.Equal(tokens[:front], around[:front]) {
		return prompt{tokens: tokens, stops: a.stopTokens()} // a chat template has written the text
	}
	return prompt{tokens: around[:front+len(tokens)], stops: a.stopTokens()}
}

// isSeq2Seq reports whether the model has a decoder that answers prompts.
func (a *Model) isSeq2Seq() bool { return a.session().Task() == tasks.Seq2SeqLM }

// generate answers prompts. They run in batches, all padded to one length, so that one program serves them.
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
	added, err := a.generateTokens(tokens, settings)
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
		answer.Cut = !s.stopped && len(added[i]) == config.MaxNewTokens && !prompts[i].isEndedBy(added[i])
	}
	return answers, cmp.Or(ctx.Err(), a.tok.Err())
}

func (a *Model) generateTokens(prompts [][]int32, c decoding.Config) ([][]int32, error) {
	session, err := a.Session()
	if err != nil {
		return nil, err
	}
	if len(prompts) != 1 {
		return session.Generate(prompts, c)
	}
	added, err := session.GenerateOne(prompts[0], c)
	return [][]int32{added}, err
}

// yield returns a decoding.Config.Yield that lets other requests run, and then loads the model's adapter again.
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
		streamers[i] = &textStreamer{decoder: chat.NewReasoningParser(a.tok, p.reasoning, p.tokens), stopTokens: p.stops,
			stops: config.StopStrings}
		if config.OnReasoning != nil {
			streamers[i].onReasoning = func(text string) { config.OnReasoning(i, text) }
		}
		if config.OnText != nil {
			streamers[i].onText = func(text string) { config.OnText(i, text) }
		}
	}
	return streamers
}

// streamConfig returns settings for the model that make it push its tokens to streamers.
func (a *Model) streamConfig(ctx context.Context, prompts []prompt, streamers []*textStreamer, config GenerationConfig) decoding.Config {
	m := decoding.Config{MaxNewTokens: config.MaxNewTokens, StopToken: -1, Strategy: config.Strategy, Choose: config.choose}
	if eos, ok := a.tok.EOS(); ok {
		m.StopToken = eos
	}
	m.Yield = a.yield(ctx)
	m.OnToken = func(i int, token int32) { streamers[i].push(token) }
	m.IsComplete = func(i int, added []int32) bool {
		if ctx.Err() != nil || prompts[i].isEndedBy(added) {
			return true
		}
		if config.NumBeams > 1 { // added is one of several candidates, unknown to the streamer
			_, text := chat.NewReasoningParser(a.tok, prompts[i].reasoning, prompts[i].tokens).Decode(added)
			_, found := cutAtStop(text, config.StopStrings)
			return found
		}
		return streamers[i].stopped
	}
	return m
}
