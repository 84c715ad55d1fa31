package predict

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"carillon/internal/data/schema"
	"carillon/job"
	"carillon/model/infer"
)

// Prediction is a model's output for a text.
type Prediction struct {
	Class         string    // a classifier's most likely class; of two, the second if it is above Model.Threshold
	Probabilities []float64 // for each of Model.Labels; for token_cls, of each word's label
	Labels        []string  // multi_label: those with a probability above Model.Threshold; token_cls: one for each of Words
	Words         []string  // token_cls
	Entities      []Entity  // token_cls: the runs of words that Labels mark
	Value         float64   // a regression's number, a score, or a cosine
	Vector        []float64 // an embedding, of length 1
	Answer        string    // a language model's text
	Reasoning     string    // what it wrote before that

	LeftOut         string // why there is no prediction: the text is empty, for instance; the other fields are empty then
	TextTruncated   bool   // the text was too long, and was truncated
	AnswerTruncated bool   // the answer has reached the length limit

	// Outputs are the raw outputs of a classification or regression head, such as logits.
	Outputs []float64 `json:"-"`
}

// Describe puts one of the model's predictions into words.
func (m *Model) Describe(p Prediction) string {
	if p.LeftOut != "" {
		return "[left out: " + p.LeftOut + "]"
	}
	return predictorOf(m.Task).describe(p, m.Labels)
}

// Options say how a language model answers.
type Options struct {
	Chat   bool   // a text is a user's message, whatever the model was trained on
	NoChat bool   // a text is continued, even if the model was trained on conversations or instructions
	System string // the system message of inputs that have none; "": that of the training data
	infer.GenerationConfig
}

// Predict returns a prediction for each text.
func (m *Model) Predict(ctx context.Context, texts ...string) ([]Prediction, error) {
	return m.PredictInputs(ctx, schema.Texts(texts...), Options{})
}

// PredictInputs returns a prediction for each input. One that the model cannot take is marked as left out; it is a
// *NoUsableInputError if all are.
func (m *Model) PredictInputs(ctx context.Context, inputs []schema.Input, o Options) ([]Prediction, error) {
	if err := m.CheckOpen(); err != nil || len(inputs) == 0 {
		return nil, err
	}

	canTake := func(in schema.Input) bool { return CanTake(m, in, o) }
	if !slices.ContainsFunc(inputs, canTake) {
		return nil, noUsableInput(m, inputs[0], o)
	}
	return predictUsable(ctx, m, inputs, o)
}

// NoUsableInputError says that a model can take none of its inputs.
type NoUsableInputError struct {
	First  schema.Input
	Reason string // why it cannot take First
}

// Error names the first input and its problem.
func (e *NoUsableInputError) Error() string {
	return fmt.Sprintf("%s: %s", cmp.Or(e.First.From, "text 1"), e.Reason)
}

func noUsableInput(m *Model, first schema.Input, o Options) error {
	return job.BadInput(&NoUsableInputError{First: first, Reason: problemWith(m, first.As(m.Input), o)})
}

func CanTake(m *Model, in schema.Input, o Options) bool {
	return problemWith(m, in.As(m.Input), o) == ""
}

// predictUsable returns a prediction for each input, and marks those that the model cannot take as left out.
func predictUsable(ctx context.Context, m *Model, inputs []schema.Input, o Options) ([]Prediction, error) {
	all := make([]Prediction, len(inputs))
	usable := []schema.Input{}
	for i, in := range inputs {
		in = in.As(m.Input)
		all[i].LeftOut = problemWith(m, in, o)
		if all[i].LeftOut == "" {
			usable = append(usable, in)
		}
	}
	if len(usable) == 0 {
		return all, nil
	}
	made, err := predictorOf(m.Task).predict(ctx, m, usable, o)
	for i := 0; i < len(all) && err == nil; i++ {
		if all[i].LeftOut == "" {
			all[i] = made[0]
			made = made[1:]
		}
	}
	return all, err
}

// problemWith says why the model cannot take an input, or is "".
func problemWith(m *Model, in schema.Input, o Options) string {
	if in.Conversation.Messages != nil && !m.Task.Generates() {
		return fmt.Sprintf("the record has a list of messages, and a model for %s reads a text", m.Task)
	}
	if in.Conversation.Messages != nil && o.NoChat {
		return "the record has a list of messages, which needs a chat template"
	}
	if problem := inputProblem(in); problem != "" || !m.Task.Generates() {
		return problem
	}
	if bad, ok := errors.AsType[*infer.PromptError](m.Generator().request(in, o).Check(o.GenerationConfig, m.loader.maxPromptTokens)); ok {
		return "the text " + bad.Reason
	}
	return ""
}

// inputProblem says why no model can take an input, or is "".
func inputProblem(in schema.Input) string {
	if in.Problem == "" && strings.TrimSpace(in.Text) == "" {
		return "the text is empty"
	}
	if in.Words != nil && startsOf(in.Words, in.Text) == nil {
		return "the text does not have the words"
	}
	return in.Problem
}
