// Package predict applies a trained model to new texts. A classifier gives each text a class, with
// probabilities; a regression a number; a language model an answer.
//
// # How
//
// Open finds out what a directory holds: an adapter, a whole model, or a classifier of method feature.
// Texts are tokenized as in training, and computed in batches of similar length.
//
// # Failure
//
// An adapter for another base model is refused. A text that is too long for a classifier is cut, as
// transformers does; a prompt that is too long for a language model is an error with its file and line.
//
// # Who decides
//
// The adapter or the model says what it was trained for, the names of its classes, and how a text becomes
// its prompt.
package predict

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"gonum.org/v1/gonum/floats"

	"carillon/data"
	"carillon/data/tokenizer"
	"carillon/feature"
	"carillon/feature/words"
	"carillon/job"
	"carillon/model"
	"carillon/model/backend"
	"carillon/model/infer"
)

// Prediction is what a model says about a text.
type Prediction struct {
	Class         string    // the likeliest, of a classifier
	Probabilities []float64 // of each class
	Value         float64   // of a regression
	Answer        string    // of a language model
}

// Options say which model to use, and how a language model answers.
type Options struct {
	Base    string // directory of the base model; "": the one that the adapter names
	Adapter string // directory of an adapter, or of a classifier of method feature; "": the base alone
	Chat    bool   // a text is a user's message, whatever the model was trained on
	infer.GenerationConfig
}

// Model is a model that is ready to predict.
type Model struct {
	Task   string          // task_type, as in a recipe
	Labels []string        // the names of a classifier's classes
	Input  job.InputFormat // of the training data

	options  Options
	tok      *tokenizer.Tokenizer
	longest  int // text, in tokens
	outputs  func(model.Input) ([][]float64, error)
	adapters *infer.Adapters   // of a model with adapters, else nil
	words    *words.Classifier // of a bag of words, else nil
	close    func() error
}

// Open loads a model.
func Open(ctx context.Context, be *backend.Backend, o Options) (*Model, error) {
	switch {
	case feature.IsClassifier(o.Adapter):
		return openFeature(ctx, be, o)
	case words.IsClassifier(o.Adapter):
		c, err := words.Open(o.Adapter)
		if err != nil {
			return nil, err
		}
		return &Model{Task: job.SeqCls, Labels: c.Labels, Input: c.InputFormat, words: c, close: func() error { return nil }}, nil
	}
	var adapters []infer.Adapter
	if o.Adapter != "" {
		adapters = []infer.Adapter{{Dir: o.Adapter}}
	}
	all, err := infer.OpenAdapters(ctx, be, o.Base, adapters, job.Spec{})
	if err != nil {
		return nil, err
	}
	m, err := all.Get("")
	if err != nil {
		return nil, errors.Join(err, all.Close())
	}
	s, err := m.Session()
	if err != nil {
		return nil, errors.Join(err, all.Close())
	}
	outputs := func(in model.Input) ([][]float64, error) {
		_, flat, err := s.Evaluate(in)
		return rowsOf(flat, in.Rows), err
	}
	return &Model{s.Task(), s.Labels(), m.Input, o, m.Tokenizer(), s.Context(), outputs, all, nil, all.Close}, nil
}

func openFeature(ctx context.Context, be *backend.Backend, o Options) (*Model, error) {
	p, err := feature.OpenPredictor(ctx, be, o.Adapter, o.Base)
	if err != nil {
		return nil, err
	}
	tok, err := model.OpenTokenizer(p.Base)
	if err != nil {
		return nil, errors.Join(err, p.Close())
	}
	return &Model{p.Task, p.Labels, p.InputFormat, o, tok, p.Context(), p.Outputs, nil, nil, p.Close}, nil
}

// Close frees the model.
func (m *Model) Close() error { return m.close() }

// Predict returns a prediction for each input. progress, unless it is nil, is called after each batch.
func (m *Model) Predict(ctx context.Context, inputs []data.Input, progress data.Progress) ([]Prediction, error) {
	switch {
	case m.words != nil:
		return m.countWords(inputs), nil
	case m.Task == job.SeqCls || m.Task == job.Regression:
		return m.classify(ctx, inputs, progress)
	case m.Task == job.MaskedLM:
		return nil, fmt.Errorf("the model is for task_type %s: it fills in hidden words, and predicts neither a class nor an answer", m.Task)
	}
	return m.answer(ctx, inputs)
}

func (m *Model) classify(ctx context.Context, inputs []data.Input, progress data.Progress) ([]Prediction, error) {
	examples, err := data.TokenizeInputs(m.tok, m.longest, inputs)
	if err != nil {
		return nil, err
	}
	all, done := make([]Prediction, len(inputs)), 0
	for batch, in := range feature.Batches(examples, m.longest, len(inputs)) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		outputs, err := m.outputs(in)
		if err != nil {
			return nil, err
		}
		for r, i := range batch {
			all[i] = m.prediction(outputs[r])
		}
		if done += len(batch); progress != nil {
			progress("predict", done, len(inputs))
		}
	}
	return all, nil
}

// countWords classifies texts by their words.
func (m *Model) countWords(inputs []data.Input) []Prediction {
	texts, all := make([]string, len(inputs)), make([]Prediction, len(inputs))
	for i, in := range inputs {
		texts[i] = data.JoinTexts(in.Text, in.Text2)
	}
	for i, scores := range m.words.Scores(texts) {
		all[i] = m.prediction(scores)
	}
	return all
}

// prediction makes a prediction of the outputs for a text.
func (m *Model) prediction(outputs []float64) Prediction {
	if m.Task == job.Regression {
		return Prediction{Value: outputs[0]}
	}
	sum, p := floats.LogSumExp(outputs), make([]float64, len(outputs))
	for i, x := range outputs {
		p[i] = math.Exp(x - sum)
	}
	return Prediction{Class: m.Labels[slices.Index(p, slices.Max(p))], Probabilities: p}
}

// answer lets a language model answer the texts, or continue them.
func (m *Model) answer(ctx context.Context, inputs []data.Input) ([]Prediction, error) {
	requests := make([]infer.Request, len(inputs))
	format := m.Input
	if m.options.Chat && !format.IsChat() {
		format.Template = job.ChatPrompt
	}
	for i, in := range inputs {
		requests[i].Prompt, requests[i].Messages = in.Prompt(format)
	}
	answers, err := m.adapters.Generate(ctx, requests, infer.ChatOptions{}, m.options.GenerationConfig)
	var bad *infer.PromptError
	if errors.As(err, &bad) && inputs[bad.Prompt].From != "" {
		return nil, fmt.Errorf("%s: the text %s", inputs[bad.Prompt].From, bad.Reason)
	}
	all := make([]Prediction, len(answers))
	for i, a := range answers {
		all[i].Answer = a.Text
	}
	return all, err
}

// rowsOf splits numbers into n rows.
func rowsOf(flat []float32, n int) [][]float64 {
	rows := make([][]float64, n)
	for i, x := range flat {
		r := i / (len(flat) / n)
		rows[r] = append(rows[r], float64(x))
	}
	return rows
}
