package methods

import (
	"errors"
	"slices"
	"strings"

	"carillon/nn"
)

// BitFit trains the model's biases and its classification head, and saves them under their original names
// (Ben Zaken et al., 2022, https://arxiv.org/abs/2106.10199).
type BitFit struct{}

func init() { register("bitfit", newBitFit) }

func newBitFit(Settings) (nn.Method, error) { return BitFit{}, nil }

// Trains returns true for biases and the head.
func (BitFit) Trains(name string) (string, bool) {
	return name, strings.HasSuffix(name, ".bias") || InHead(name)
}

// Check refuses a model without biases (T5, Llama).
func (BitFit) Check(_, parameters []string) error {
	if !slices.ContainsFunc(parameters, func(name string) bool { return strings.HasSuffix(name, ".bias") }) {
		return errors.New("method bitfit trains biases, but the model has none; lora and ia3 are similarly cheap")
	}
	return nil
}
