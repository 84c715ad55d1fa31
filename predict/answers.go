package predict

import (
	"context"
	"fmt"
	"strings"

	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/job"
	"carillon/predict/infer"
)

// textPredictor is the predictor of language models. It generates a text, the answer, for each input.
type textPredictor struct{}

func (textPredictor) predict(ctx context.Context, m *Model, inputs []schema.Input, o Options) ([]Prediction, error) {
	requests := make([]infer.Request, len(inputs))
	for i, in := range inputs {
		requests[i] = m.Generator().predictionRequest(in, o)
	}
	return m.Generator().Answer(ctx, requests, o.GenerationConfig)
}

func (textPredictor) describe(p Prediction, _ []string) string { return p.MarkedAnswer() }

func (textPredictor) fields(p Prediction, _ []string) []Field {
	fields := []Field{{Name: "answer", Value: p.Answer}}
	if p.Reasoning != "" {
		fields = append(fields, Field{Name: "reasoning", Value: p.Reasoning})
	}
	return fields
}

// predictionRequest is like request, but also uses the template of a published chat model. Such a model does not store
// its input format, and without its template it often answers with nothing.
func (g Generator) predictionRequest(in schema.Input, o Options) infer.Request {
	if g.Chats() {
		o.Chat = true
	}
	return g.request(in, o)
}

// request builds the generation request for an input. It uses the prompt format that the model was trained with,
// unless o turns the chat template on or off.
func (g Generator) request(in schema.Input, o Options) infer.Request {
	format := g.model.Input
	needsChat := o.Chat || o.ChatTemplate != "" || (o.System != "" && format.Template == "")
	if needsChat && !format.IsChat() {
		format.Template = job.ChatPrompt
	}
	if o.NoChat {
		format.Template = ""
	}

	r := infer.Request{Model: g.model.Network}
	r.Tools = in.Conversation.Tools
	r.Kwargs = in.Conversation.Kwargs
	in.System = o.System
	r.Prompt, r.Messages = in.Prompt(format)
	return r
}

// Answer generates an answer to each request, and returns the answers as predictions.
func (g Generator) Answer(ctx context.Context, requests []infer.Request, config infer.GenerationConfig) ([]Prediction, error) {
	answers, err := infer.Generate(ctx, requests, config)
	all := make([]Prediction, len(answers))
	for i, a := range answers {
		all[i] = Prediction{
			Answer:          chat.TextWithCalls(g.TrimAnswer(a.Text), a.Calls),
			Reasoning:       a.Reasoning,
			TextTruncated:   a.PromptCut,
			AnswerTruncated: a.Cut,
		}
	}
	return all, err
}

// TrimAnswer removes one leading space from a generated text if the model was trained with a dataset template, such
// as "Question: {q} Answer:". In training, that space separated the filled template from the answer.
func (g Generator) TrimAnswer(text string) string {
	if g.model.Input.ColumnTemplate() == "" {
		return text
	}
	return strings.TrimPrefix(text, " ")
}

// cutMark follows an answer that has reached the length limit, in human-readable output.
const cutMark = " [cut]"

// MarkedAnswer returns the answer for display, followed by " [cut]" if it has reached the length limit.
func (p Prediction) MarkedAnswer() string {
	if p.AnswerTruncated {
		return p.Answer + cutMark
	}
	return p.Answer
}

// maskedPredictor refuses to predict, because a masked language model only fills in tokens.
type maskedPredictor struct{ textPredictor }

func (maskedPredictor) predict(_ context.Context, m *Model, _ []schema.Input, _ Options) ([]Prediction, error) {
	err := fmt.Errorf("the model is for task_type %s: it fills in masked tokens, and predicts neither a class nor an answer", m.Task)
	return nil, job.BadInput(err)
}
