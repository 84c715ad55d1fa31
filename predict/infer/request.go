package infer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"carillon/data/chat"
	"carillon/job"
)

// Request is a prompt for a model to continue, or a conversation to answer.
type Request struct {
	Model             *Model
	Prompt            string
	PromptIDs         []int32 // a tokenized prompt, used instead of Prompt
	chat.Conversation         // a conversation, used instead of Prompt
}

// Generate returns the answers in the order of the requests. The requests to one model run as a batch, whose
// sampling does not depend on the requests to other models. A request gets the source prefix and the system
// message that its model was trained with, unless it has its own. An invalid request causes a PromptError with
// the request's index.
func Generate(ctx context.Context, requests []Request, config GenerationConfig) ([]Answer, error) {
	prompts, batches, err := batchRequests(requests, config)
	if err != nil {
		return nil, err
	}

	answers := make([]Answer, len(requests))
	for _, b := range batches {
		if err := b.generate(ctx, prompts, config, answers); err != nil {
			return nil, err
		}
	}
	return answers, nil
}

// Check returns a PromptError if a request does not fit the chat template, leaves no room for its answer, or has
// more than maxTokens tokens. A maxTokens of 0 means no limit.
func (r Request) Check(config GenerationConfig, maxTokens int) error {
	p, err := r.prompt(0, config)
	if err != nil {
		return err
	}
	return r.checkLength(len(p.tokens), r.Model.answerLength(p, config), maxTokens)
}

// CheckEcho checks a request for Echo. Unlike Check, it requires no room for an answer.
func (r Request) CheckEcho(maxTokens int) error {
	p, err := r.prompt(0, GenerationConfig{})
	if err != nil {
		return err
	}
	return r.checkLength(len(p.tokens), 0, maxTokens)
}

// checkLength checks that a prompt of n tokens has at most maxTokens, and that it fits into the model's context
// together with an answer of answerTokens.
func (r Request) checkLength(n, answerTokens, maxTokens int) error {
	contextLen := r.Model.Context()
	isSeq2Seq := r.Model.isSeq2Seq()
	hasInputLimit := maxTokens > 0 && (maxTokens < contextLen || isSeq2Seq)
	exceedsContext := n > contextLen || (!isSeq2Seq && n+answerTokens > contextLen)

	switch {
	case n == 0:
		return &PromptError{Reason: "is empty"}
	case hasInputLimit && n > maxTokens:
		// Keep the wording of this error and the next one, because LiteLLM recognizes them by their text.
		return &PromptError{Reason: fmt.Sprintf("has %d tokens; the maximum input length is %d", n, maxTokens), TooLong: true}
	case exceedsContext:
		reason := fmt.Sprintf("has %d tokens; with %d more it is longer than the model's context length of %d", n, answerTokens, contextLen)
		return &PromptError{Reason: reason, TooLong: true}
	}
	return nil
}

// batch lists the requests that have the same model and the same limit on the answer's length.
type batch struct {
	model        *Model
	maxNewTokens int
	numbers      []int // the indices of the requests
}

// batchRequests tokenizes the requests, and divides them into batches.
func batchRequests(requests []Request, config GenerationConfig) (prompts []prompt, batches []batch, err error) {
	prompts = make([]prompt, len(requests))
	for i, r := range requests {
		if prompts[i], err = r.prompt(i, config); err != nil {
			return nil, nil, err
		}

		length := r.Model.answerLength(prompts[i], config)
		at := slices.IndexFunc(batches, func(b batch) bool { return b.model == r.Model && b.maxNewTokens == length })
		if at < 0 {
			at = len(batches)
			batches = append(batches, batch{model: r.Model, maxNewTokens: length})
		}
		batches[at].numbers = append(batches[at].numbers, i)
	}
	return prompts, batches, nil
}

// usualAnswerLength is the default limit, in tokens, for a model that does not record the length of its
// training answers.
const usualAnswerLength = 64

// answerLength returns the maximum number of tokens to generate for a prompt.
func (a *Model) answerLength(p prompt, config GenerationConfig) int {
	if config.MaxNewTokens > 0 && config.UpTo == 0 {
		return config.MaxNewTokens
	}

	room := a.Context()
	if !a.isSeq2Seq() {
		room -= len(p.tokens)
	}

	limit := cmp.Or(config.UpTo, a.Input.AnswerLength, config.DefaultLength, usualAnswerLength)
	return max(1, min(room, limit))
}

// generate answers the requests of a batch, and stores each answer at its request's index.
func (b batch) generate(ctx context.Context, prompts []prompt, config GenerationConfig, answers []Answer) error {
	ours := make([]prompt, len(b.numbers))
	for k, i := range b.numbers {
		ours[k] = prompts[i]
	}

	if onText := config.OnText; onText != nil {
		config.OnText = func(k int, text string) { onText(b.numbers[k], text) }
	}
	if onReasoning := config.OnReasoning; onReasoning != nil {
		config.OnReasoning = func(k int, text string) { onReasoning(b.numbers[k], text) }
	}

	config.MaxNewTokens = b.maxNewTokens
	all, err := b.model.generate(ctx, ours, config)
	if bad, ok := errors.AsType[*PromptError](err); ok {
		return &PromptError{Prompt: b.numbers[bad.Prompt], Reason: bad.Reason, TooLong: bad.TooLong}
	}

	for k, answer := range all {
		answers[b.numbers[k]] = answer
	}
	return err
}

// prompt tokenizes the request. number is the request's index, for errors.
func (r Request) prompt(number int, config GenerationConfig) (prompt, error) {
	a := r.Model
	if r.PromptIDs != nil {
		isUnknown := func(id int32) bool { return id < 0 || int(id) >= a.tok.VocabSize() }
		if i := slices.IndexFunc(r.PromptIDs, isUnknown); i >= 0 {
			reason := fmt.Sprintf("has the token %d; expected 0 to %d", r.PromptIDs[i], a.tok.VocabSize()-1)
			return prompt{}, &PromptError{Prompt: number, Reason: reason}
		}
		return prompt{tokens: r.PromptIDs, stops: a.stopTokens()}, nil
	}
	if r.Messages == nil {
		return a.prompt(a.Input.WithSourcePrefix(r.Prompt)), nil
	}
	return r.chatPrompt(number, config)
}

// chatPrompt renders the request's conversation with the chat template, and tokenizes it.
func (r Request) chatPrompt(number int, config GenerationConfig) (prompt, error) {
	a := r.Model
	format := a.Input
	format.ChatTemplate = cmp.Or(config.ChatTemplate, format.ChatTemplate)

	t, err := a.openChat(format)
	if err != nil {
		return prompt{}, err
	}
	if err := t.CheckReads(config.ChatTemplateKwargs); err != nil {
		return prompt{}, &PromptError{Prompt: number, Reason: "has invalid " + err.Error()}
	}
	t = t.With(config.ChatTemplateKwargs)

	p := prompt{stops: t.StopTokens(), reasoning: t.ReasoningTags()}
	misfit := func(err error) error {
		return &PromptError{Prompt: number, Reason: "does not fit the chat template: " + err.Error()}
	}

	p.tokens, err = t.Prompt(r.Conversation)
	if err != nil {
		return p, misfit(err)
	}

	p.calls, err = t.CallFormat(r.Conversation)
	callsStayInText := config.KeepUnparsedCalls && errors.Is(err, chat.ErrCallsNotJSON)
	if err != nil && !callsStayInText {
		return p, misfit(err)
	}
	return p, nil
}

// stopTokens returns the stop tokens for a plain-text prompt. A model that was tuned on conversations also stops
// at its end-of-turn token, so that it behaves like the exported model.
func (a *Model) stopTokens() []int32 {
	if a.Input.IsChat() {
		// A plain-text prompt works without the template, so on an error fall back to the tokenizer's stop tokens.
		if t, err := a.openChat(a.Input); err == nil {
			return t.StopTokens()
		}
	}
	return a.tok.StopTokens()
}

// openChat returns the chat template of a format, and caches it.
func (b *Base) openChat(format job.InputFormat) (t *chat.Template, err error) {
	if format.ChatTemplate == "" && b.tok.ChatTemplate() == "" {
		return nil, fmt.Errorf("%s %w: specify one, such as chatml or a file that ends in .jinja", b.dir, ErrNoTemplate)
	}

	// The format is the cache key, but its Dataset pointer changes whenever an adapter is reloaded. Clear it, or each
	// reload would add another copy of the template to the cache.
	format.Dataset = nil
	if b.chats[format] == nil {
		b.chats[format], err = chat.OpenFormat(format, b.tok)
	}
	return b.chats[format], err
}

// ErrNoTemplate matches the error for a conversation with a model that has no chat template.
var ErrNoTemplate = errors.New("has no chat template")
