package carillon

import (
	"context"
	"io"

	"carillon/data/schema"
	"carillon/eval"
	"carillon/job/tasks"
	"carillon/predict"
)

// Model is an opened model that predicts, generates text or embeds, depending on its task.
//
// A Model is not safe for concurrent use. Models that were opened together share state, so only one goroutine at
// a time may use any of them.
type Model struct {
	Name   string     // the name or the path under which the model was opened
	Task   tasks.Task // what the model was trained for, as in a recipe's task_type
	Labels []string   // the names of a classifier's classes

	opened *predict.Model
}

func newModel(m *predict.Model) *Model {
	return &Model{Name: m.Name, Task: m.Task, Labels: m.Labels, opened: m}
}

// Open opens a model. name is the directory of a run, an adapter or a full model, or a name on the Hugging Face
// Hub. An adapter is opened together with its base model. The caller must close the model.
func Open(ctx context.Context, env Env, name string) (*Model, error) {
	m, err := predict.Open(ctx, env, name)
	if err != nil {
		return nil, err
	}
	return newModel(m), nil
}

// OpenAll opens several models, and keeps only one copy of each base model in memory. Closing one of the models
// closes all of them.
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

// Close frees the model, and all models that were opened with it.
func (m *Model) Close() error { return m.opened.Close() }

// Base returns the base model that m was trained from, for comparison. The base model formats its inputs like m,
// and is closed with m. Base fails if m's task needs a head that the training has added, as most classifiers do.
func (m *Model) Base(ctx context.Context) (*Model, error) {
	base, err := m.opened.Base(ctx)
	if err != nil {
		return nil, err
	}
	return newModel(base), nil
}

// Predict returns a prediction for each text: a class, labels, a number, an embedding or an answer. It formats
// the texts as the training did. A published chat model gets each text as a user's message.
//
// If a text is unusable, for example because it is empty, its prediction's LeftOut field says why. If all texts are
// unusable, the error is a [*NoUsableInputError].
func (m *Model) Predict(ctx context.Context, texts ...string) ([]Prediction, error) {
	return m.opened.Predict(ctx, texts...)
}

// Describe formats one of the model's predictions for display, such as "billing (0.9731)".
func (m *Model) Describe(p Prediction) string { return m.opened.Describe(p) }

// CheckGenerates returns an error that wraps [ErrNoText] if the model does not generate text.
func (m *Model) CheckGenerates() error { return m.opened.CheckGenerates() }

// Generate returns a language model's answer to each prompt. It formats the prompts like [Model.Predict], and
// runs them as a batch. The options set the length limit and the decoding strategy.
func (m *Model) Generate(ctx context.Context, o PredictOptions, prompts ...string) ([]Prediction, error) {
	if err := m.CheckGenerates(); err != nil {
		return nil, err
	}
	return m.opened.PredictInputs(ctx, schema.Texts(prompts...), o)
}

// Chat returns the assistant's next message, which may call the conversation's tools. If the conversation is too
// long, the error is a [*PromptError].
func (m *Model) Chat(ctx context.Context, c Conversation, config GenerationConfig) (Answer, error) {
	return m.opened.Generator().Chat(ctx, c, config)
}

// Embed returns a unit vector for each text, as [texts][dimensions], and the total number of tokens. The model
// must be an embedding model or a full model. A text is never truncated: if it is too long, the error wraps
// [ErrTooLong].
func (m *Model) Embed(ctx context.Context, texts ...string) (vectors [][]float64, tokens int, err error) {
	return m.opened.Embedder().Embed(ctx, texts...)
}

// Rerank scores documents for a query with a reranker. It returns a prediction for each document, in the order of
// the arguments. A higher Value means a more relevant document.
func (m *Model) Rerank(ctx context.Context, query string, documents ...string) ([]Prediction, error) {
	return m.opened.Rerank(ctx, query, documents...)
}

// Evaluate evaluates the model on all records of a labeled file. The function [Evaluate] has more options.
func (m *Model) Evaluate(ctx context.Context, file string) (*Result, error) {
	return eval.Evaluate(ctx, m.opened, file)
}

// PredictStream predicts for any number of inputs, without holding them all in memory. It calls write for each
// chunk of inputs and predictions. If an input cannot be read, the earlier inputs are still written.
func (m *Model) PredictStream(ctx context.Context, inputs InputStream, o PredictOptions, write func(Chunk) error) error {
	return m.opened.PredictStream(ctx, inputs, o, write)
}

// StreamFile returns the records of a file as inputs for [Model.PredictStream]. If d names no columns, it reads the
// columns that the model was trained on. The file is read twice, so it must not be a pipe.
func (m *Model) StreamFile(ctx context.Context, d Dataset) (InputStream, error) {
	return m.opened.Reader().StreamFile(ctx, d)
}

// StreamTexts returns texts as inputs for [Model.PredictStream].
func StreamTexts(texts ...string) InputStream { return predict.StreamTexts(texts...) }

// StreamLines returns the lines of r as inputs for [Model.PredictStream]. name identifies r in error messages.
func StreamLines(name string, r io.Reader) InputStream { return predict.StreamLines(name, r) }

// NewTableFile returns an output file for the chunks of [Model.PredictStream]. It is written as CSV if path ends
// in .csv, and otherwise as JSON Lines. Append each chunk's Table, and then call Finish.
func NewTableFile(path string) *TableFile { return predict.NewTableFile(path) }
