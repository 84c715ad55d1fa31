package eval

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"

	"gonum.org/v1/gonum/floats"

	"carillon/data/schema"
	"carillon/job"
	"carillon/model/infer"
)

// Prediction is what a model says about a text.
type Prediction struct {
	Class         string    // a classifier's likeliest class
	Probabilities []float64 // for each of Model.Labels
	Value         float64   // a regression's number
	Answer        string    // a language model's text

	TextCut   bool // the text was too long, and lost its end
	AnswerCut bool // the answer has reached the limit of its length

	outputs []float64
}

// PredictOptions say how a language model answers.
type PredictOptions struct {
	Chat bool // a text is a user's message, whatever the model was trained on
	infer.GenerationConfig
}

// Predict returns a prediction for each text.
func (m *Model) Predict(ctx context.Context, texts ...string) ([]Prediction, error) {
	return m.PredictInputs(ctx, schema.Texts(texts...), PredictOptions{})
}

// ReadInputs reads the records of a file to predict for. Unless d names fields, their texts are in the fields that the
// training data had them in, or else in one with a usual name.
func (m *Model) ReadInputs(ctx context.Context, d job.Dataset) ([]schema.Input, error) {
	named := d.FieldText+d.FieldText2 != ""
	if !named {
		d.FieldText, d.FieldText2 = m.Input.Text, m.Input.Text2
	}
	inputs, err := schema.ReadInputs(ctx, m.loader.env.Hub(), d)
	if errors.Is(err, schema.ErrNoText) && !named && d.FieldText2 == "" {
		d.FieldText = ""
		if inputs, err := schema.ReadInputs(ctx, m.loader.env.Hub(), d); err == nil {
			return inputs, nil
		}
	}
	return inputs, job.BadInput(err)
}

// PredictInputs returns a prediction for each input. A prompt that is too long for a language model is an error.
func (m *Model) PredictInputs(ctx context.Context, inputs []schema.Input, o PredictOptions) ([]Prediction, error) {
	switch {
	case job.IsLabelled(m.Task):
		return m.classify(ctx, inputs)
	case m.Task == job.MaskedLM:
		return nil, job.BadInput(fmt.Errorf("the model is for task_type %s: it fills in hidden words, and predicts neither a class nor an answer", m.Task))
	}
	requests, format := make([]infer.Request, len(inputs)), m.Input
	if o.Chat && !format.IsChat() {
		format.Template = job.ChatPrompt
	}
	for i, in := range inputs {
		requests[i].Model = m.network
		requests[i].Prompt, requests[i].Messages = in.Prompt(format)
	}
	all, err := answer(ctx, requests, o.GenerationConfig)
	if bad, ok := errors.AsType[*infer.PromptError](err); ok {
		return nil, job.BadInput(fmt.Errorf("%s: the text %s", cmp.Or(inputs[bad.Prompt].From, fmt.Sprint("text ", bad.Prompt+1)), bad.Reason))
	}
	return all, err
}

func answer(ctx context.Context, requests []infer.Request, config infer.GenerationConfig) ([]Prediction, error) {
	answers, err := infer.Generate(ctx, requests, config)
	all := make([]Prediction, len(answers))
	for i, a := range answers {
		all[i] = Prediction{Answer: a.Text, TextCut: a.PromptCut, AnswerCut: a.Cut}
	}
	return all, err
}

func (m *Model) classify(ctx context.Context, inputs []schema.Input) ([]Prediction, error) {
	outputs, cut, err := m.head.outputs(ctx, m.loader.env, inputs, m.Input)
	all := make([]Prediction, len(outputs))
	for i, row := range outputs {
		if sum := floats.Sum(row); sum-sum != 0 {
			return nil, fmt.Errorf("%s: the outputs of %s are %v; want finite numbers", inputs[i].From, m.Name, row)
		}
		all[i] = m.prediction(row)
		all[i].TextCut = cut[i]
	}
	return all, err
}

// prediction makes a prediction of a head's outputs for a text.
func (m *Model) prediction(outputs []float64) Prediction {
	if m.Task == job.Regression {
		return Prediction{Value: outputs[0], outputs: outputs}
	}
	sum, p := floats.LogSumExp(outputs), make([]float64, len(outputs))
	for i, x := range outputs {
		p[i] = math.Exp(x - sum)
	}
	return Prediction{Class: m.Labels[floats.MaxIdx(outputs)], Probabilities: p, outputs: outputs}
}
