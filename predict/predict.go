package predict

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"carillon/data/schema"
	"carillon/job"
	"carillon/predict/infer"
)

// Prediction is a model's output for one input. The model's task determines which fields are set.
type Prediction struct {
	// Class is a classifier's most likely class. With two classes, it is the second class if the probability of
	// that class is above the threshold.
	Class string
	// Probabilities has the probability of each of Model.Labels. For token_cls, it has the probability of each
	// word's label.
	Probabilities []float64
	// Labels are the labels above the threshold for multi_label, and the label of each word for token_cls.
	Labels []string

	Words     []string  // the words of the input, for token_cls
	Entities  []Entity  // the spans of words that Labels mark, for token_cls
	Value     float64   // a regression's output, or a relevance, reward or similarity score
	Vector    []float64 // an embedding, normalized to a unit vector
	Answer    string    // a language model's answer
	Reasoning string    // the reasoning that preceded the answer

	// LeftOut says why there is no prediction, for example because the text is empty. If it is set, all other
	// fields are empty.
	LeftOut string

	TextTruncated   bool // whether the input was truncated
	AnswerTruncated bool // whether the answer has reached the length limit

	// Outputs are the raw outputs of a classification or regression head, such as logits.
	Outputs []float64 `json:"-"`
}

// Describe formats one of the model's predictions for display.
func (m *Model) Describe(p Prediction) string {
	if p.LeftOut != "" {
		return "[left out: " + p.LeftOut + "]"
	}
	return predictorOf(m.Task).describe(p, m.Labels)
}

// Options say how a language model answers.
type Options struct {
	// Chat treats each text as a user's message, whatever the model was trained on. It is the default for a chat model.
	Chat bool
	// NoChat treats each text as a raw prompt, even if the model was trained on conversations or instructions.
	NoChat bool
	// System is the system message for inputs that have none. The default is the one that the model was trained with.
	System string

	infer.GenerationConfig
}

// Predict returns a prediction for each text.
func (m *Model) Predict(ctx context.Context, texts ...string) ([]Prediction, error) {
	return m.PredictInputs(ctx, schema.Texts(texts...), Options{})
}

// PredictInputs returns a prediction for each input. An unusable input, such as an empty text, gets a prediction
// with LeftOut set. If all inputs are unusable, the error is a *NoUsableInputError.
func (m *Model) PredictInputs(ctx context.Context, inputs []schema.Input, o Options) ([]Prediction, error) {
	if err := m.CheckOpen(); err != nil {
		return nil, err
	}
	if len(inputs) == 0 {
		return nil, nil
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
	Reason string // why the model cannot take First
}

// Error names the first input and its problem.
func (e *NoUsableInputError) Error() string {
	return fmt.Sprintf("%s: %s", cmp.Or(e.First.From, "text 1"), e.Reason)
}

func noUsableInput(m *Model, first schema.Input, o Options) error {
	return job.BadInput(&NoUsableInputError{First: first, Reason: problemWith(m, first.As(m.Input), o)})
}

// CanTake reports whether the model can predict for an input, instead of leaving it out.
func CanTake(m *Model, in schema.Input, o Options) bool {
	return problemWith(m, in.As(m.Input), o) == ""
}

// predictUsable returns a prediction for each input. If the model cannot take an input, the prediction holds only the reason,
// in LeftOut.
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
	if err != nil {
		return all, err
	}

	for i := range all {
		if all[i].LeftOut == "" {
			all[i] = made[0]
			made = made[1:]
		}
	}
	return all, nil
}

// problemWith returns the reason why the model cannot take an input, or "".
func problemWith(m *Model, in schema.Input, o Options) string {
	if in.Conversation.Messages != nil && !m.Task.Generates() {
		return fmt.Sprintf("the record has a list of messages, and a model for %s reads a text", m.Task)
	}
	if in.Conversation.Messages != nil && o.NoChat {
		return "the record has a list of messages, which needs a chat template"
	}

	if problem := inputProblem(in); problem != "" {
		return problem
	}
	if !m.Task.Generates() {
		return ""
	}

	err := m.Generator().predictionRequest(in, o).Check(o.GenerationConfig, m.loader.maxPromptTokens)
	if bad, ok := errors.AsType[*infer.PromptError](err); ok {
		return "the text " + bad.Reason
	}
	return ""
}

// inputProblem returns the reason why no model can take an input, or "".
func inputProblem(in schema.Input) string {
	if in.Problem == "" && strings.TrimSpace(in.Text) == "" {
		return "the text is empty"
	}
	if in.Words != nil && startsOf(in.Words, in.Text) == nil {
		return "the text does not have the words"
	}
	return in.Problem
}
