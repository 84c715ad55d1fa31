package export

import (
	"slices"

	"carillon/model"
	"carillon/model/precision"
	"carillon/nn"
)

// frozenBase describes a base model as a job has loaded it.
type frozenBase struct {
	traits nn.Traits

	// quantized lists the parameters that were quantized during training, and format says how.
	quantized []string
	format    precision.Format
}

// readFrozenBase reads the traits of the base model in dir, and which of its parameters a job with these base bits quantizes.
func readFrozenBase(dir string, bits int) (b frozenBase, err error) {
	b.format = precision.Quantized(bits)
	if b.traits, err = model.ReadTraits(dir); err != nil {
		return b, err
	}
	if b.format == nil {
		return b, nil
	}

	params, err := model.ParamsIn(dir, model.Options{})
	if err != nil {
		return b, err
	}
	for _, d := range params {
		if d.InBlock {
			b.quantized = append(b.quantized, d.Name)
		}
	}
	return b, nil
}

// quantize rounds x in place if the parameter was quantized during training, so that it has the values that training used.
func (b frozenBase) quantize(name string, x []float32) {
	if slices.Contains(b.quantized, name) {
		b.format.Round(x)
	}
}
