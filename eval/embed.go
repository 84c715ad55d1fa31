package eval

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"gonum.org/v1/gonum/floats"

	"carillon/data"
	"carillon/data/schema"
	"carillon/job"
	"carillon/model"
	"carillon/model/sentence"
)

// Embed returns a vector of length 1 for each text, [texts][width], and the number of their tokens. It runs the modules of
// sentence-transformers, with the default prompt, or else takes the mean of the hidden states. It is an error if it is not a full
// model, or a text is too long.
func (m *Model) Embed(ctx context.Context, texts ...string) (vectors [][]float64, tokens int, err error) {
	return m.EmbedWithPrompt(ctx, "", texts...)
}

// EmbedWithPrompt is Embed with one of the model's prompts, such as "query" or "document".
func (m *Model) EmbedWithPrompt(ctx context.Context, promptName string, texts ...string) (vectors [][]float64, tokens int, err error) {
	if err := m.openEmbedder(); err != nil {
		return nil, 0, err
	}
	prompted := make([]string, len(texts))
	for i, text := range texts {
		if prompted[i], err = m.modules.Prepare(promptName, text); err != nil {
			return nil, 0, job.BadInput(err)
		}
	}
	inputs := schema.Texts(prompted...)
	examples, cut, err := data.TokenizeInputs(m.embedder.tok, m.embedder.context, job.TruncateRight, inputs)
	if err != nil {
		return nil, 0, err
	}
	for i, text := range texts {
		tokens += len(examples[i].Tokens)
		if cut[i] {
			return nil, tokens, job.BadInput(fmt.Errorf("text %d is %w: expected at most %d tokens",
				i+1, model.ErrTooLong, m.embedder.context))
		}
		if strings.TrimSpace(text) == "" {
			return nil, tokens, job.BadInput(fmt.Errorf("text %d is empty", i+1))
		}
	}
	vectors, _, err = m.embedder.outputs(ctx, m.loader.env, inputs, job.InputFormat{})
	return vectors, tokens, err
}

func (m *Model) openEmbedder() error {
	switch err := m.checkOpen(); {
	case err != nil && (m == nil || err != m.noHead):
		return err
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
	encoder, err := m.weights.Weights().Encoder(cmp.Or(modules.Pooling, "mean"))
	if err != nil {
		return err
	}
	m.loader.closers = append(m.loader.closers, encoder.Close)
	m.modules = modules
	m.embedder = &tokenHead{
		tok:       m.weights.Tokenizer(),
		context:   m.weights.Weights().Config().Context,
		maxTokens: m.loader.maxPromptTokens,
		compute:   encoder.FeaturesYielding,
		finish:    normalized,
	}
	return nil
}

func normalized(x []float32) []float64 {
	y := toFloat64(x)
	floats.Scale(1/max(floats.Norm(y, 2), 1e-12), y) // the bound is that of torch.nn.functional.normalize
	return y
}
