package infer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"carillon/data"
)

// Request is a prompt to continue, or a conversation to answer.
type Request struct {
	Adapter  string // see Adapters.Get
	Prompt   string
	Messages []data.Message // instead of Prompt
}

// ChatOptions says how conversations are formatted: with the chat template of the adapter or
// else of the base model, or with Template, which takes what a recipe's chat_template does.
type ChatOptions struct{ Template string }

// Generate answers each request with its adapter, and returns the answers in the order of
// the requests. Requests to one adapter run as one batch, and sample as if there were no
// others. The template's end of turn also ends an answer to a conversation. A bad request
// is a PromptError with its number. A request gets the source prefix and the system message that its
// model was trained with, unless it has its own.
func (s *Adapters) Generate(ctx context.Context, requests []Request, options ChatOptions, config GenerationConfig) ([]Answer, error) {
	prompts, groups, err := s.prompts(requests, options)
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

// group is the requests, by number, for one model.
type group struct {
	model   *Model
	numbers []int
}

// prompts makes the requests' prompts, and groups the requests by model.
func (s *Adapters) prompts(requests []Request, options ChatOptions) (prompts []Prompt, groups []*group, err error) {
	chats := map[string]*data.Chat{} // by template
	prompts = make([]Prompt, len(requests))
	for i, r := range requests {
		a, err := s.Get(r.Adapter)
		if err != nil {
			return nil, nil, &PromptError{Prompt: i, Reason: "cannot be answered: " + err.Error()}
		}
		if !r.isChat() {
			prompts[i] = a.prompt(data.WithSourcePrefix(a.Input.SourcePrefix, r.Prompt))
		} else {
			template := cmp.Or(options.Template, a.chatTemplate)
			if chats[template] == nil {
				if chats[template], err = s.base.openChat(template); err != nil {
					return nil, nil, err
				}
			}
			if prompts[i], err = chatPrompt(chats[template], data.WithSystem(a.Input.System, r.Messages)); err != nil {
				return nil, nil, &PromptError{Prompt: i, Reason: "does not fit the chat template: " + err.Error()}
			}
		}
		groups = addToGroup(groups, a, i)
	}
	return prompts, groups, nil
}

func (r Request) isChat() bool { return r.Messages != nil }

// addToGroup adds a request to its model's group.
func addToGroup(groups []*group, a *Model, number int) []*group {
	at := slices.IndexFunc(groups, func(g *group) bool { return g.model == a })
	if at < 0 {
		return append(groups, &group{a, []int{number}})
	}
	groups[at].numbers = append(groups[at].numbers, number)
	return groups
}

// generate answers a group's requests, and stores the answers by the requests' numbers.
func (g *group) generate(ctx context.Context, prompts []Prompt, config GenerationConfig, answers []Answer) error {
	ours := make([]Prompt, len(g.numbers))
	for k, i := range g.numbers {
		ours[k] = prompts[i]
	}
	if onText := config.OnText; onText != nil {
		config.OnText = func(k int, text string) { onText(g.numbers[k], text) }
	}
	all, err := g.model.GeneratePrompts(ctx, ours, config)
	var bad *PromptError
	if errors.As(err, &bad) {
		return &PromptError{Prompt: g.numbers[bad.Prompt], Reason: bad.Reason}
	}
	if err != nil {
		return err
	}
	for k, i := range g.numbers {
		answers[i] = all[k]
	}
	return nil
}

// openChat opens the template for conversations.
func (b *sharedBase) openChat(template string) (*data.Chat, error) {
	if template == "" && b.tok.ChatTemplate() == "" {
		return nil, fmt.Errorf("%s has no chat template: name another, such as chatml or a file that ends in .jinja", b.dir)
	}
	return data.OpenChat(template, b.tok)
}

// chatPrompt makes a prompt from a conversation.
func chatPrompt(chat *data.Chat, messages []data.Message) (Prompt, error) {
	tokens, err := chat.Prompt(messages)
	end, ok := chat.EndOfTurn()
	if !ok {
		end = -1
	}
	return Prompt{tokens, end}, err
}
