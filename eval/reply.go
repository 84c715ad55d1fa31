package eval

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"carillon/data/chat"
	"carillon/data/records"
	"carillon/data/schema"
	"carillon/job"
	"carillon/model/infer"
)

// Complete answers a text as Predict does. But a text that is in the model's format already, such as Alpaca's prompt or the output of
// a chat template, is continued as it is.
func (m *Model) Complete(ctx context.Context, text string, config infer.GenerationConfig) (infer.Answer, error) {
	if err := m.CheckGenerates(); err != nil {
		return infer.Answer{}, err
	}
	if m.isPrompt(text) {
		return m.answerOne(ctx, infer.Request{Model: m.network, Prompt: text}, config)
	}
	return m.answerInput(ctx, schema.Input{Text: text}, PredictOptions{GenerationConfig: config})
}

// Chats reports whether the model was tuned on conversations, or was not tuned here and has a chat template.
func (m *Model) Chats() bool {
	return m.Input.IsChat() ||
		m.CheckGenerates() == nil && m.Input.Dataset == nil && m.Input.Template == "" && m.network.Tokenizer().ChatTemplate() != ""
}

// Reply answers a conversation. A single message of the user, after a system message or none, is answered as by Predict. Only a
// model that Chats takes more messages.
func (m *Model) Reply(ctx context.Context, messages []chat.Message, config infer.GenerationConfig) (infer.Answer, error) {
	if err := m.CheckGenerates(); err != nil {
		return infer.Answer{}, err
	}
	chats := m.Chats()
	system, text, isSingle := singleMessage(messages)
	switch {
	case !chats && (!isSingle || system != "" && m.Input.Template == ""):
		return infer.Answer{}, job.BadInput(fmt.Errorf("%s was not trained on conversations: expected a single user message", m.Name))
	case chats && (!isSingle || fills(m.Input.ColumnTemplate().Fill(gapFor), text)):
		return m.answerOne(ctx, infer.Request{Model: m.network, Conversation: chat.Conversation{Messages: messages}}, config)
	}
	in := schema.Input{Text: text, Record: records.Record{Fields: map[string]any{"system": system}}}
	return m.answerInput(ctx, in, PredictOptions{Chat: chats, GenerationConfig: config})
}

// singleMessage returns the texts of a conversation that has one message of the user, and perhaps a system message before it.
func singleMessage(messages []chat.Message) (system, text string, ok bool) {
	if len(messages) == 2 && messages[0].Role == "system" {
		system, messages = messages[0].Content, messages[1:]
	}
	if len(messages) != 1 || messages[0].Role != "user" {
		return "", "", false
	}
	return system, messages[0].Content, true
}

// answerInput is PredictInputs for one input of a language model.
func (m *Model) answerInput(ctx context.Context, in schema.Input, o PredictOptions) (infer.Answer, error) {
	in = in.As(m.Input)
	if problem := m.problem(in, o); problem != "" {
		return infer.Answer{}, job.BadInput(fmt.Errorf("%s: %s", m.Name, problem))
	}
	if onText := o.OnText; onText != nil {
		trim := m.trimAnswer
		o.OnText = func(i int, text string) {
			onText(i, trim(text))
			trim = strings.Clone // only the first piece
		}
	}
	a, err := m.answerOne(ctx, m.request(in, o), o.GenerationConfig)
	a.Text = m.trimAnswer(a.Text)
	return a, err
}

// trimAnswer removes the space that keeps an answer apart from the template.
func (m *Model) trimAnswer(text string) string {
	if m.Input.ColumnTemplate() == "" {
		return text
	}
	return strings.TrimPrefix(text, " ")
}

func (m *Model) answerOne(ctx context.Context, r infer.Request, config infer.GenerationConfig) (infer.Answer, error) {
	if err := r.Check(config, m.loader.maxPromptTokens); err != nil {
		return infer.Answer{}, job.BadInput(err)
	}
	answers, err := infer.Generate(ctx, []infer.Request{r}, config)
	if err != nil {
		return infer.Answer{}, err
	}
	return answers[0], nil
}

// gap stands for the text that is put into a format.
const gap = "\x00"

func gapFor(string) string { return gap }

// isPrompt reports whether a text is in the model's format.
func (m *Model) isPrompt(text string) bool {
	if m.Input.IsChat() {
		tok := m.network.Tokenizer()
		return slices.ContainsFunc(tok.Encode(text, nil), tok.IsSpecial)
	}
	alone, _ := schema.Input{Text: gap}.Prompt(m.Input)
	withInput, _ := schema.Input{Text: gap, Record: records.Record{Fields: map[string]any{"input": gap}}}.Prompt(m.Input)
	text = strings.TrimPrefix(text, m.Input.SourcePrefix)
	return fills(alone, text) || fills(withInput, text) || fills(m.Input.ColumnTemplate().Fill(gapFor), text)
}

// fills reports whether a text is a format with something in its gaps. No text fills a format that has only gaps and spaces.
func fills(format, text string) bool {
	parts := strings.Split(format, gap)
	text, ok := strings.CutPrefix(text, parts[0])
	for i := 1; ok && i < len(parts)-1; i++ {
		_, text, ok = strings.Cut(text, parts[i])
	}
	return ok && strings.HasSuffix(text, parts[len(parts)-1]) && strings.TrimSpace(strings.Join(parts, "")) != ""
}
