package predict

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"gonum.org/v1/gonum/floats"

	"carillon/data"
	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/model/sentence"
)

// Embedder embeds texts with a model.
type Embedder struct{ model *Model }

// Embedder returns the model's embedder. Only an embedding model or a full model can embed.
func (m *Model) Embedder() Embedder { return Embedder{model: m} }

// Embed returns a unit vector for each text, as [texts][width], and the total number of tokens. It applies the
// model's sentence-transformers modules and default prompt. A model without such modules uses mean pooling. Embed
// fails if the model cannot embed, or if a text is empty or too long.
func (e Embedder) Embed(ctx context.Context, texts ...string) (vectors [][]float64, tokens int, err error) {
	return e.EmbedWithPrompt(ctx, "", texts...)
}

// EmbedWithPrompt is like Embed, but prefixes each text with one of the model's named prompts, such as "query" or
// "document". An empty name selects the default prompt.
func (e Embedder) EmbedWithPrompt(ctx context.Context, promptName string, texts ...string) (vectors [][]float64, tokens int, err error) {
	m := e.model
	if err := e.open(); err != nil {
		return nil, 0, err
	}

	modules := m.modules.WithPrompts(m.Input.Prompts)
	prompted := make([]string, len(texts))
	for i, text := range texts {
		if prompted[i], err = modules.Prepare(promptName, text); err != nil {
			return nil, 0, job.BadInput(err)
		}
	}

	inputs := schema.Texts(prompted...)
	limit := m.embedder.context
	if m.Task.Output() == tasks.Vector {
		// Refuse a text above the model's configured length. sentence-transformers would truncate it, and so compute
		// a different vector.
		limit = m.Input.Limit(limit)
	}
	examples, cut, err := data.TokenizeInputs(m.embedder.task, m.embedder.tok, limit, job.InputFormat{}, inputs)
	if err != nil {
		return nil, 0, err
	}

	for i, text := range texts {
		tokens += len(examples[i].Tokens)
		if cut[i] {
			return nil, tokens, job.BadInput(fmt.Errorf("text %d is %w: expected at most %d tokens",
				i+1, model.ErrTooLong, limit))
		}
		if strings.TrimSpace(text) == "" {
			return nil, tokens, job.BadInput(fmt.Errorf("text %d is empty", i+1))
		}
	}

	vectors, _, err = m.embedder.outputs(ctx, m.loader.env, inputs, job.InputFormat{})
	return vectors, tokens, err
}

// open sets up the pooling and normalization that turn the model's hidden states into embeddings, on first use.
func (e Embedder) open() error {
	m := e.model

	// CheckOpen fails for a model that has no task head, because it cannot predict. Embedding needs only the hidden
	// states, so ignore that particular error.
	err := m.CheckOpen()
	onlyLacksHead := m != nil && err == m.noHead
	if err != nil && !onlyLacksHead {
		return err
	}

	switch {
	case m.embedder != nil:
		return nil
	case m.weights == nil:
		return job.BadInput(fmt.Errorf(
			"%s is an adapter or a classifier, and gives no embeddings: use a full model, such as its base", m.Name))
	}

	modules, err := sentence.Read(m.Dir)
	if err != nil {
		return job.BadInput(err)
	}
	encoder, err := m.weights.Weights().Encoder(cmp.Or(modules.Pooling, "mean"), job.InputFormat{})
	if err != nil {
		return err
	}
	m.loader.closers = append(m.loader.closers, encoder.Close)

	m.modules = modules
	m.embedder = &tokenHead{
		task:      tasks.Embedding,
		tok:       m.weights.Tokenizer(),
		context:   m.weights.Weights().Config().Context,
		maxTokens: m.loader.maxPromptTokens,
		compute:   encoder.FeaturesYielding,
		finish:    normalized,
	}
	return nil
}

// minNorm prevents a division by zero. It is the eps of torch.nn.functional.normalize.
const minNorm = 1e-12

// normalized returns x scaled to a unit vector.
func normalized(x []float32) []float64 {
	y := toFloat64(x)
	floats.Scale(1/max(floats.Norm(y, 2), minNorm), y)
	return y
}

// Shorten truncates an embedding to n dimensions, and normalizes it again. The model must have been trained with
// matryoshka_dims.
func (e Embedder) Shorten(vector []float64, n int) ([]float64, error) {
	minDimensions := e.model.Input.MinDimensions
	switch {
	case n == len(vector):
		return vector, nil
	case minDimensions == 0:
		return nil, fmt.Errorf("%d; this model has %d", n, len(vector))
	case n < minDimensions || n > len(vector):
		return nil, fmt.Errorf("%d; this model was trained for %d to %d", n, minDimensions, len(vector))
	}

	scale := 1 / max(floats.Norm(vector[:n], 2), minNorm)
	return floats.ScaleTo(make([]float64, n), scale, vector[:n]), nil
}

// Prompts returns the prompts that the model puts before queries, documents and other texts.
func (e Embedder) Prompts() job.Prompts {
	return e.model.modules.WithPrompts(e.model.Input.Prompts).Roles()
}
