package methods

import (
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/nn"
)

// feature trains only the output layer of a language model. If that layer is tied to the token embeddings, it trains
// an untied copy.
//
// For other tasks, such as classification, it selects no parameters. Such a job runs no training steps, and fits a
// linear model to the frozen model's outputs instead.
type feature struct{ languageModel bool }

func init() { register("feature", newFeature) }

func newFeature(settings Settings) (nn.Method, error) {
	return feature{languageModel: settings.Task.Generates()}, nil
}

// outputLayer is the name of the output layer's weight in files.
const outputLayer = "lm_head.weight"

// Trains returns true for the output layer of a language model, unless that layer is tied to the embeddings.
func (f feature) Trains(name string) (string, bool) {
	return outputLayer, f.languageModel && name == outputLayer
}

// Linear gives a model with tied embeddings an output layer of its own, initially a copy of the embeddings.
func (f feature) Linear(p nn.Params, m nn.Linear) *Node {
	if f.languageModel && m.Role == nn.LMHead && m.Name != outputLayer {
		m.W = p.TrainableFrom(outputLayer, nn.CopyOf(m.Name), m.Out, m.In)
	}
	return m.Apply(m.X)
}
