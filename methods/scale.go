package methods

import (
	"slices"
	"strings"

	"carillon/job"
)

// outputLayers are the modules that compute a head's outputs. They exclude a head's hidden layers, such as
// RoBERTa's classifier.dense and DistilBERT's pre_classifier.
var outputLayers = []string{"classifier", "classifier.out_proj", "score"}

// InOutputLayer reports whether a parameter is the weight or the bias of a head's last layer.
func InOutputLayer(name string) bool {
	return slices.ContainsFunc(outputLayers, func(module string) bool {
		return strings.HasSuffix("."+name, "."+module+".weight") || strings.HasSuffix("."+name, "."+module+".bias")
	})
}

// IsOutputBias reports whether a parameter is the bias of a head's last layer.
func IsOutputBias(name string) bool {
	return InOutputLayer(name) && strings.HasSuffix(name, ".bias")
}

// FoldScale changes a parameter of a model that predicts standardized targets, so that the model predicts them in
// their original unit: Std·(w·x + b) + Mean = (Std·w)·x + (Std·b + Mean). Only the output layer changes.
func FoldScale(name string, values []float32, s job.Scale) {
	rescale(name, values, s, job.Scale.InUnit)
}

// UnfoldScale is the inverse of FoldScale, for a job that starts from a trained head.
func UnfoldScale(name string, values []float32, s job.Scale) {
	rescale(name, values, s, job.Scale.Standardize)
}

func rescale(name string, values []float32, s job.Scale, convert func(job.Scale, float64) float64) {
	if s == (job.Scale{}) || !InOutputLayer(name) {
		return
	}

	if !IsOutputBias(name) {
		s.Mean = 0 // The weight is only scaled, and not shifted.
	}

	for i, x := range values {
		values[i] = float32(convert(s, float64(x)))
	}
}
