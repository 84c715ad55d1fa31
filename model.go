package carillon

import (
	"context"
	"io"

	"carillon/eval"
	"carillon/internal/data/schema"
	"carillon/job/tasks"
	"carillon/predict"
)

// Model is a model that is ready to predict. Only one goroutine at a time may use the models that were opened together.
type Model struct {
	Name   string     // as the caller has named it
	Task   tasks.Task // a recipe's task_type
	Labels []string   // the names of a classifier's classes

	opened *predict.Model
}

func newModel(m *predict.Model) *Model {
	return &Model{Name: m.Name, Task: m.Task, Labels: m.Labels, opened: m}
}

// Open opens a model: the directory of a run, an adapter or a full model, or a name on the Hugging Face Hub.
// Close it when you are done.
func Open(ctx context.Context, env Env, name string) (*Model, error) {
	m, err := predict.Open(ctx, env, name)
	if err != nil {
		return nil, err
	}
	return newModel(m), nil
}

// OpenAll opens several models. Those with the same base model share one copy of it.
func OpenAll(ctx context.Context, env Env, o OpenOptions, names ...NamedModel) ([]*Model, error) {
	opened, err := predict.OpenAll(ctx, env, o, names)
	if err != nil {
		return nil, err
	}

	models := make([]*Model, len(opened))
	for i, m := range opened {
		models[i] = newModel(m)
	}
	return models, nil
}

// Close frees the model, and all that were opened with it.
func (m *Model) Close() error { return m.opened.Close() }

// Base returns the untuned model that m was trained from. It gets its input in the same format, and is closed with m. A model
// with a new head has none.
func (m *Model) Base(ctx context.Context) (*Model, error) {
	base, err := m.opened.Base(ctx)
	if err != nil {
		return nil, err
	}
	return newModel(base), nil
}

// Predict returns a class, labels, a number or an answer for each text, which is formatted as in training. A text that the model
// cannot take is marked as left out. If all are, the error is a [*NoUsableInputError].
func (m *Model) Predict(ctx context.Context, texts ...string) ([]Prediction, error) {
	return m.opened.Predict(ctx, texts...)
}

// Describe puts one of the model's predictions into words.
func (m *Model) Describe(p Prediction) string { return m.opened.Describe(p) }

// CheckGenerates returns an error with [ErrNoText] unless the model generates text.
func (m *Model) CheckGenerates() error { return m.opened.CheckGenerates() }

// Generate is [Model.Predict] for a language model, with a length limit and a decoding strategy. The prompts run as one batch.
func (m *Model) Generate(ctx context.Context, o PredictOptions, prompts ...string) ([]Prediction, error) {
	if err := m.CheckGenerates(); err != nil {
		return nil, err
	}
	return m.opened.PredictInputs(ctx, schema.Texts(prompts...), o)
}

// Chat returns the assistant's next message, which may call the conversation's tools. If the conversation is too long, the error
// is a [*PromptError].
func (m *Model) Chat(ctx context.Context, c Conversation, config GenerationConfig) (Answer, error) {
	return m.opened.Generator().Chat(ctx, c, config)
}

// Embed returns a vector of length 1 for each text, as [texts][dimensions], and the number of their tokens.
func (m *Model) Embed(ctx context.Context, texts ...string) (vectors [][]float64, tokens int, err error) {
	return m.opened.Embedder().Embed(ctx, texts...)
}

// Rerank returns a prediction for each document, in their order. Its Value is higher if the document is more relevant to the query.
func (m *Model) Rerank(ctx context.Context, query string, documents ...string) ([]Prediction, error) {
	return m.opened.Rerank(ctx, query, documents...)
}

// Evaluate evaluates the model on all records of a labeled file. The function [Evaluate] has more options.
func (m *Model) Evaluate(ctx context.Context, file string) (*Result, error) {
	return eval.Evaluate(ctx, m.opened, file)
}

// PredictStream is [Model.Predict] for any number of inputs. It passes them to write in chunks, with their predictions. If an input
// cannot be read, those before it are still written.
func (m *Model) PredictStream(ctx context.Context, inputs InputStream, o PredictOptions, write func(Chunk) error) error {
	return m.opened.PredictStream(ctx, inputs, o, write)
}

// StreamFile returns the records of a file as the inputs for [Model.PredictStream]. Unless d names their columns, these are the
// ones of the training data. The file is read twice, so it must not be a pipe.
func (m *Model) StreamFile(ctx context.Context, d Dataset) (InputStream, error) {
	return m.opened.Reader().StreamFile(ctx, d)
}

// StreamTexts returns texts as the inputs for Model.PredictStream. Model.StreamFile does that for a data file.
func StreamTexts(texts ...string) InputStream { return predict.StreamTexts(texts...) }

// StreamLines returns the lines of r as the inputs for Model.PredictStream. name is for errors.
func StreamLines(name string, r io.Reader) InputStream { return predict.StreamLines(name, r) }

// NewTableFile returns a file for the chunks of Model.PredictStream: CSV if its name ends in .csv, and otherwise JSON Lines.
func NewTableFile(path string) *TableFile { return predict.NewTableFile(path) }
