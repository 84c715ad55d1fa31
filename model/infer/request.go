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
	PromptIDs         []int32 // instead of Prompt
	chat.Conversation         // instead of Prompt
}

// Generate returns the answers in the order of the requests. Requests to one model run as one batch, and sample as if
// there were no others. A request gets the source prefix and the system message that its model was trained with,
// unless it has its own. A bad request is a PromptError with its number.
func Generate(ctx context.Context, requests []Request, config GenerationConfig) ([]Answer, error) {
	prompts, groups, err := groupRequests(requests, config)
	if err != nil {
		return nil, err
	}
	answers := make([]Answer, len(requests))
	for _, g := range groups {
		if err := g.generate(ctx, prompts, config, answers); err != nil {
			return nil, err
		}
	}
	return answers, nil
}

// Check returns a PromptError if a request does not fit the chat template, leaves no room for its answer, or has more than
// maxTokens, unless that is 0.
func (r Request) Check(config GenerationConfig, maxTokens int) error {
	p, err := r.prompt(0, config)
	if err != nil {
		return err
	}
	return r.checkLength(len(p.tokens), r.Model.answerLength(p, config), maxTokens)
}

// CheckEcho is Check for Echo, which needs no room for an answer.
func (r Request) CheckEcho(maxTokens int) error {
	p, err := r.prompt(0, GenerationConfig{})
	if err != nil {
		return err
	}
	return r.checkLength(len(p.tokens), 0, maxTokens)
}

// checkLength checks a prompt of n tokens, and room for its answer.
func (r Request) checkLength(n, room, maxTokens int) error {
	switch context := r.Model.Context(); {
	case n == 0:
		return &PromptError{Reason: "is empty"}
	case maxTokens > 0 && n > maxTokens && (maxTokens < context || r.Model.isSeq2Seq()):
		// LiteLLM recognizes this error and the next by their words.
		return &PromptError{Reason: fmt.Sprintf("has %d tokens; the maximum input length is %d", n, maxTokens), TooLong: true}
	case n > context, n+room > context && !r.Model.isSeq2Seq():
		reason := fmt.Sprintf("has %d tokens; with %d more it is longer than the model's context length of %d", n, room, context)
		return &PromptError{Reason: reason, TooLong: true}
	}
	return nil
}

// group is the requests, by number, for one model and one length of answers.
type group struct {
	model        *Model
	maxNewTokens int
	numbers      []int
}

// groupRequests tokenizes the requests, and groups them.
func groupRequests(requests []Request, config GenerationConfig) (prompts []prompt, groups []group, err error) {
	prompts = make([]prompt, len(requests))
	for i, r := range requests {
		if prompts[i], err = r.prompt(i, config); err != nil {
			return nil, nil, err
		}
		length := r.Model.answerLength(prompts[i], config)
		at := slices.IndexFunc(groups, func(g group) bool { return g.model == r.Model && g.maxNewTokens == length })
		if at < 0 {
			at = len(groups)
			groups = append(groups, group{model: r.Model, maxNewTokens: length, numbers: nil})
		}
		groups[at].numbers = append(groups[at].numbers, i)
	}
	return prompts, groups, nil
}

// usualAnswerLength is for a model that does not know how long its trained answers were, in tokens.
const usualAnswerLength = 64

// answerLength returns the most tokens that a prompt's answer may have.
func (a *Model) answerLength(p prompt, config GenerationConfig) int {
	if config.MaxNewTokens > 0 && config.UpTo == 0 {
		return config.MaxNewTokens
	}
	room := a.Context()
	if !a.isSeq2Seq() {
		room -= len(p.tokens)
	}
	return max(1, min(room, cmp.Or(config.UpTo, a.Input.AnswerLength, config.DefaultLength, usualAnswerLength)))
}

// generate answers a group's requests, and stores the answers by the requests' numbers.
func (g group) generate(ctx context.Context, prompts []prompt, config GenerationConfig, answers []Answer) error {
	ours := make([]prompt, len(g.numbers))
	for k, i := range g.numbers {
		ours[k] = prompts[i]
	}
	if onText := config.OnText; onText != nil {
		config.OnText = func(k int, text string) { onText(g.numbers[k], text) }
	}
	if onReasoning := config.OnReasoning; onReasoning != nil {
		config.OnReasoning = func(k int, text string) { onReasoning(g.numbers[k], text) }
	}
	config.MaxNewTokens = g.maxNewTokens
	all, err := g.model.generate(ctx, ours, config)
	if bad, ok := errors.AsType[*PromptError](err); ok {
		return &PromptError{Prompt: g.numbers[bad.Prompt], Reason: bad.Reason, TooLong: bad.TooLong}
	}
	for k, answer := range all {
		answers[g.numbers[k]] = answer
	}
	return err
}

// prompt tokenizes the request with a number.
func (r Request) prompt(number int, config GenerationConfig) (prompt, error) {
	a := r.Model
	if r.PromptIDs != nil {
		if i := slices.IndexFunc(r.PromptIDs, func(id int32) bool { return id < 0 || int(id) >= a.tok.VocabSize() }); i >= 0 {
			reason := fmt.Sprintf("has the token %d; expected 0 to %d", r.PromptIDs[i], a.tok.VocabSize()-1)
			return prompt{}, &PromptError{Prompt: number, Reason: reason}
		}
		return prompt{tokens: r.PromptIDs, stops: a.stopTokens()}, nil
	}
	if r.Messages == nil {
		return a.prompt(a.Input.WithSourcePrefix(r.Prompt)), nil
	}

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
	if p.tokens, err = t.Prompt(r.Conversation); err == nil {
		p.calls, err = t.CallFormat(r.Conversation)
	}

	staysText := config.KeepUnparsedCalls && errors.Is(err, chat.ErrCallsNotJSON)
	if err != nil && !staysText {
		return p, &PromptError{Prompt: number, Reason: "does not fit the chat template: " + err.Error()}
	}
	return p, nil
}

// stopTokens returns the tokens that end the continuation of a text. A model that was tuned on conversations also stops at the end of
// a turn, as its export does.
func (a *Model) stopTokens() []int32 {
	if a.Input.IsChat() {
		if t, err := a.openChat(a.Input); err == nil { // A text needs no template.
			return t.StopTokens()
		}
	}
	return a.tok.StopTokens()
}

// openChat opens the chat template of a format, once.
func (b *Base) openChat(format job.InputFormat) (t *chat.Template, err error) {
	if format.ChatTemplate == "" && b.tok.ChatTemplate() == "" {
		return nil, fmt.Errorf("%s %w: specify one, such as chatml or a file that ends in .jinja", b.dir, ErrNoTemplate)
	}

	format.Dataset = nil // An adapter that is loaded again has another pointer.
	if b.chats[format] == nil {
		b.chats[format], err = chat.OpenFormat(format, b.tok)
	}
	return b.chats[format], err
}

// ErrNoTemplate is in the chain of the error for a conversation with a model that has no chat template.
var ErrNoTemplate = errors.New("has no chat template")
