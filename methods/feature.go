package methods

import (
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/job"
	"carillon/nn"
)

// feature leaves the model unchanged: package feature trains a classifier on its outputs.
// This type exists so that Inspect accepts such a spec; a session refuses it, because it
// trains nothing. For a language model it trains the output layer, separately from the
// token embeddings if they are tied.
type feature struct{ languageModel bool }

var _ = register("feature", newFeature)

func newFeature(spec job.Spec) (nn.Method, error) {
	return feature{spec.TaskType.Output() == job.NextTokens || spec.TaskType.Output() == job.TargetTokens}, nil
}

// outputLayer is the name of the output layer's weight in files.
const outputLayer = "lm_head.weight"

// Trains returns true for the model's own output layer.
func (f feature) Trains(name string) (string, bool) {
	return outputLayer, f.languageModel && name == outputLayer
}

// Linear gives a model with tied embeddings an output layer of its own, initially a copy
// of them.
func (f feature) Linear(p nn.Params, m nn.Linear) *Node {
	if f.languageModel && m.Head && m.Name != outputLayer {
		m.W = p.TrainableFrom(outputLayer, nn.CopyOf(m.Name), m.Out, m.In)
	}
	return m.Apply(m.X)
}
