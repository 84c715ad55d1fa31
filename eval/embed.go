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
)

// Embed returns a vector of length 1 for each text, [texts][width], and the number of their tokens. The hidden states are pooled as
// the files of sentence-transformers say, or else by their mean. It is an error if it is not a full model, or a text is too long.
func (m *Model) Embed(ctx context.Context, texts ...string) (vectors [][]float64, tokens int, err error) {
	if err := m.openEmbedder(); err != nil {
		return nil, 0, err
	}
	inputs := schema.Texts(texts...)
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
	pooling, err := model.PoolingOf(m.Dir)
	if err != nil {
		return job.BadInput(err)
	}
	encoder, err := m.weights.Weights().Encoder(cmp.Or(pooling, "mean"))
	if err != nil {
		return err
	}
	m.loader.closers = append(m.loader.closers, encoder.Close)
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
