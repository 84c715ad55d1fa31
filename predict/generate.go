package predict

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/job"
	"carillon/predict/infer"
)

// Generator answers prompts and conversations with a model.
type Generator struct{ model *Model }

// Generator returns the model's generator. [Generator.Reply] works with any model. The methods that generate text
// need a language model.
func (m *Model) Generator() Generator { return Generator{model: m} }

// Complete formats a text as in training, and generates an answer. A text that is already in the model's format,
// such as an Alpaca prompt or the output of a chat template, is continued as it is.
func (g Generator) Complete(ctx context.Context, text string, config infer.GenerationConfig) (infer.Answer, error) {
	if err := g.model.CheckGenerates(); err != nil {
		return infer.Answer{}, err
	}

	if g.isPrompt(text) {
		return g.answerOne(ctx, infer.Request{Model: g.model.Network, Prompt: text}, config)
	}
	return g.answerInput(ctx, schema.Input{Text: text}, Options{GenerationConfig: config})
}

// Chats reports whether the model was tuned on conversations, or is a published model with a chat template.
func (g Generator) Chats() bool {
	m := g.model
	if m.Input.IsChat() {
		return true
	}

	isPublished := m.Input.Dataset == nil && m.Input.Template == ""
	return isPublished && m.CheckGenerates() == nil && m.Network.PortableInput().ChatTemplate != ""
}

// Prompt is a text or its token ids.
type Prompt struct {
	Text string
	IDs  []int32 // replaces Text if it is set
}

func (g Generator) rawRequest(p Prompt) infer.Request {
	return infer.Request{Model: g.model.Network, Prompt: p.Text, PromptIDs: p.IDs}
}

// Continue generates the continuation of a raw prompt. Unlike Complete, it never applies a template.
func (g Generator) Continue(ctx context.Context, p Prompt, config infer.GenerationConfig) (infer.Answer, error) {
	if err := g.model.CheckGenerates(); err != nil {
		return infer.Answer{}, err
	}
	return g.answerOne(ctx, g.rawRequest(p), config)
}

// Chat answers a conversation with the model's chat template, whatever the model was trained on.
func (g Generator) Chat(ctx context.Context, c chat.Conversation, config infer.GenerationConfig) (infer.Answer, error) {
	if err := g.model.CheckGenerates(); err != nil {
		return infer.Answer{}, err
	}
	return g.answerOne(ctx, infer.Request{Model: g.model.Network, Conversation: c}, config)
}

// Echo implements the parameter "echo" of OpenAI's completions. It generates nothing, and returns the prompt's own
// text. With config.Logprobs, it also returns the log-probability of each token of the prompt.
func (g Generator) Echo(ctx context.Context, p Prompt, config infer.GenerationConfig) (infer.Answer, error) {
	if err := g.model.CheckGenerates(); err != nil {
		return infer.Answer{}, err
	}

	r := g.rawRequest(p)
	if err := r.CheckEcho(g.model.loader.maxPromptTokens); err != nil {
		return infer.Answer{}, job.BadInput(err)
	}

	echo, err := r.Echo(ctx, config)
	if _, ok := errors.AsType[*infer.PromptError](err); ok {
		err = job.BadInput(err)
	}
	return echo, err
}

// Reply is an answer to a conversation.
type Reply struct {
	infer.Answer
	Probabilities map[string]float64 // a classifier's probability for each class or label
}

// ErrNoChat means that a model can answer only a single message.
var ErrNoChat = errors.New("was not trained on conversations")

// Reply answers a conversation. A single user message, with an optional system message, is formatted as in
// training. A longer conversation, or one with tools, requires that [Generator.Chats] is true. A model that
// generates no text, such as a classifier, replies with its prediction for the last message.
func (g Generator) Reply(ctx context.Context, c chat.Conversation, config infer.GenerationConfig) (r Reply, err error) {
	m := g.model
	if err := m.CheckOpen(); err != nil {
		return r, err
	}

	chats := g.Chats()

	switch {
	case !chats && len(c.Tools) > 0:
		return r, job.BadInput(fmt.Errorf("%s has no chat template, so it cannot call tools", m.Name))
	case !chats && cmp.Or(c.Kwargs, config.ChatTemplateKwargs) != "":
		return r, job.BadInput(fmt.Errorf("%s has no chat template, so it takes no chat_template_kwargs", m.Name))
	case !m.Task.Generates():
		return g.replyWithPrediction(ctx, c.Messages, config)
	}

	system, text, isSingle := singleMessage(c.Messages)
	wouldDropSystem := system != "" && m.Input.Template == ""
	needsChatTemplate := !isSingle || wouldDropSystem
	if needsChatTemplate && !chats {
		return r, job.BadInput(fmt.Errorf("%s %w: expected a single user message", m.Name, ErrNoChat))
	}

	// Pass the conversation straight to the chat template if it is more than one plain message. Do the same if the
	// user has already filled in the dataset template, which must not be applied twice.
	isPlain := isSingle && len(c.Messages[len(c.Messages)-1].Fields) == 0 && len(c.Tools) == 0 && c.Kwargs == ""
	if chats && (!isPlain || m.Input.ColumnTemplate().Matches(text)) {
		r.Answer, err = g.answerOne(ctx, infer.Request{Model: m.Network, Conversation: c}, config)
		return r, err
	}

	r.Answer, err = g.answerInput(ctx, schema.Input{Text: text}, Options{Chat: chats, System: system, GenerationConfig: config})
	return r, err
}

// replyWithPrediction predicts for the last message. A text classifier replies with the names of the predicted class
// or labels. Other models reply with the text of Model.Describe.
func (g Generator) replyWithPrediction(ctx context.Context, messages []chat.Message, config infer.GenerationConfig) (r Reply, err error) {
	m := g.model
	switch {
	case config.Logprobs:
		return r, job.BadInput(fmt.Errorf("%s generates no tokens, so it has no logprobs; its reply has the probabilities", m.Name))
	case len(messages) == 0 || messages[len(messages)-1].Role != "user":
		return r, job.BadInput(fmt.Errorf("%s reads only the last message: expected one of the user", m.Name))
	}

	all, err := m.Predict(ctx, messages[len(messages)-1].Content)
	if err != nil {
		return r, err
	}

	p := all[0]
	r.Text = m.Describe(p)
	r.PromptCut = p.TextTruncated
	if m.Task.HasClasses() && m.Task.PerText() {
		r.Text = cmp.Or(p.Class, strings.Join(p.Labels, ", "))
		r.Probabilities = map[string]float64{}
		for i, label := range m.Labels {
			r.Probabilities[label] = p.Probabilities[i]
		}
	}

	if config.OnText != nil {
		config.OnText(0, r.Text)
	}
	return r, nil
}

// singleMessage returns the texts of a conversation that consists of an optional system message and one user message.
func singleMessage(messages []chat.Message) (system, text string, ok bool) {
	if len(messages) == 2 && messages[0].Role == "system" {
		system = messages[0].Content
		messages = messages[1:]
	}

	if len(messages) != 1 || messages[0].Role != "user" {
		return "", "", false
	}
	return system, messages[0].Content, true
}

// answerInput formats one input as in training, and generates its answer.
func (g Generator) answerInput(ctx context.Context, in schema.Input, o Options) (infer.Answer, error) {
	in = in.As(g.model.Input)
	if problem := inputProblem(in); problem != "" {
		return infer.Answer{}, job.BadInput(fmt.Errorf("%s: %s", g.model.Name, problem))
	}

	// Trim the start of the streamed text, so that it matches the returned text.
	if onText := o.OnText; onText != nil {
		isFirst := true
		o.OnText = func(i int, text string) {
			if isFirst {
				text = g.TrimAnswer(text)
				isFirst = false
			}
			onText(i, text)
		}
	}

	a, err := g.answerOne(ctx, g.request(in, o), o.GenerationConfig)
	a.Text = g.TrimAnswer(a.Text)
	return a, err
}

func (g Generator) answerOne(ctx context.Context, r infer.Request, config infer.GenerationConfig) (infer.Answer, error) {
	if err := r.Check(config, g.model.loader.maxPromptTokens); err != nil {
		return infer.Answer{}, job.BadInput(err)
	}

	answers, err := infer.Generate(ctx, []infer.Request{r}, config)
	if err != nil {
		return infer.Answer{}, err
	}
	return answers[0], nil
}

// isPrompt reports whether a text is already in the model's prompt format.
func (g Generator) isPrompt(text string) bool {
	m := g.model
	if m.Input.IsChat() {
		tok := m.Network.Tokenizer()
		return slices.ContainsFunc(tok.Encode(text, nil), tok.IsSpecial)
	}

	text = strings.TrimPrefix(text, m.Input.SourcePrefix)
	if m.Input.Template != job.AlpacaPrompt {
		return m.Input.ColumnTemplate().Matches(text)
	}

	// This also matches a prompt with an input, which has other first sentences.
	return job.Template(chat.AlpacaPrompt("{instruction}", "", "{system}")).Matches(text)
}
