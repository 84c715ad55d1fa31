package predict

import (
	"context"
	"io"
	"slices"

	"carillon/data/schema"
	"carillon/job"
	"carillon/model"
	"carillon/model/feature"
	"carillon/model/feature/linear"
	"carillon/run"
)

// FeatureFunc returns a row of features for each input, or for each pre-token in token classification.
type FeatureFunc func(inputs []schema.Input) (linear.Rows, error)

// NewLinear returns a model that applies a linear classifier to features. It takes its task and labels from parent.
// Closing parent also closes the new model.
func NewLinear(parent *Model, name string, features FeatureFunc, classifier *feature.Classifier) *Model {
	head := linearHead{features: features, classifier: classifier}
	return &Model{Name: name, Task: parent.Task, Labels: parent.Labels, loader: parent.loader, head: head}
}

// linearHead is a linear model on any features.
type linearHead struct {
	features   FeatureFunc
	classifier *feature.Classifier
}

func (h linearHead) outputs(_ context.Context, _ run.Env, inputs []schema.Input, _ job.InputFormat) ([][]float64, []bool, error) {
	rows, err := h.features(inputs)
	if err != nil {
		return nil, nil, err
	}
	scores := h.classifier.Scores(rows)

	all := make([][]float64, len(inputs))
	for i, in := range inputs {
		n := 1
		if !h.classifier.Task.PerText() {
			n = len(in.PreTokens())
		}

		all[i] = slices.Concat(scores[:n]...)
		scores = scores[n:]
	}
	return all, make([]bool, len(inputs)), nil
}

// OpenFrozen opens settings.BaseModel as a frozen encoder, and returns a function that computes its embeddings as
// features for m's task. The function works until ctx ends or the caller closes the returned io.Closer.
func OpenFrozen(ctx context.Context, m *Model, settings model.Settings, format job.InputFormat) (FeatureFunc, io.Closer, error) {
	base, err := m.loader.openBase(ctx, settings.BaseModel, m.BaseBits, m.addedTokens)
	if err != nil {
		return nil, nil, err
	}

	encoder, err := base.Weights().Encoder(feature.PoolingOf(settings), format)
	if err != nil {
		return nil, nil, err
	}

	embedder := headFor(m.Task, &tokenHead{
		tok:     base.Tokenizer(),
		context: base.Weights().Config().Context,
		compute: encoder.FeaturesYielding,
		finish:  toFloat64,
	})

	features := func(inputs []schema.Input) (linear.Rows, error) {
		embeddings, _, err := embedder.outputs(ctx, m.Env(), inputs, format)
		if err != nil {
			return nil, err
		}

		var flat []float32
		for _, embedding := range embeddings {
			for _, x := range embedding {
				flat = append(flat, float32(x))
			}
		}
		return feature.Vectors(slices.Collect(slices.Chunk(flat, encoder.Width()))), nil
	}
	return features, encoder, nil
}

// WithFeatureCache returns a copy of m that caches the embeddings of its texts in dir. This applies only to a linear
// classifier on frozen embeddings (method "feature"). Any other model is returned unchanged.
func WithFeatureCache(m *Model, dir string) *Model {
	if m.cached == nil {
		return m
	}

	other := *m
	other.head = m.cached(dir)
	return &other
}
