package methods

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"carillon/nn"
)

// Full trains the model's own parameters: all of them by default, or else the classification head and the parameters
// that match unfrozen_parameters.
//
// Layer-wise decay multiplies the learning rate by these factors (Howard and Ruder, 2018,
// https://arxiv.org/abs/1801.06146, section 3.2), where layer L-1 is the highest trained layer:
//
//	embeddings            decay^(L+1)
//	layer i, from 0       decay^(L-i)
//	after the last layer  1
type Full struct {
	unfrozen []*expression // patterns of the parameters to train; nil trains all
	decay    float64       // layer-wise learning rate decay; 0 and 1 disable it
}

func init() { register("full", newFull) }

// newFull reads unfrozen_parameters and layer_lr_decay.
func newFull(settings Settings) (nn.Method, error) {
	f := Full{decay: settings.LayerLRDecay}
	tooSlow := new(atomic.Bool)
	for _, text := range settings.UnfrozenParameters {
		e, err := compile("unfrozen_parameters", `^(?:`+text+`)`, tooSlow)
		if err != nil {
			return nil, err
		}
		f.unfrozen = append(f.unfrozen, e)
	}
	return f, nil
}

// Trains returns true for the classification head, and for parameters whose name starts with a match of
// unfrozen_parameters. Without that setting, it returns true for all parameters.
func (f Full) Trains(name string) (string, bool) {
	named := func(e *expression) bool { return e.matches(name) }
	return name, f.unfrozen == nil || InHead(name) || slices.ContainsFunc(f.unfrozen, named)
}

// Check refuses an expression that matches no parameter.
func (f Full) Check(_, parameters []string) error {
	for _, e := range f.unfrozen {
		found := slices.ContainsFunc(parameters, e.matches)
		if err := e.err(); err != nil {
			return err
		}
		if !found {
			return fmt.Errorf("unfrozen_parameters: %s matches no parameter from its start; the model has %q and %d more",
				expressionText(e), parameters[:min(3, len(parameters))], max(0, len(parameters)-3))
		}
	}
	return nil
}

// expressionText returns the regular expression as the user wrote it, without the anchor that newFull adds.
func expressionText(e *expression) string {
	return strings.TrimSuffix(strings.TrimPrefix(e.String(), "^(?:"), ")")
}

// Rates returns the learning rate multiplier of each trained tensor.
func (f Full) Rates(trained []nn.Decl) []float64 {
	rates := slices.Repeat([]float64{1}, len(trained))
	if f.decay == 0 || f.decay == 1 {
		return rates
	}

	layers := 0
	for _, d := range trained {
		layers = max(layers, d.Unit.Layer+1)
	}

	for i, d := range trained {
		switch {
		case d.Unit.Layer != nn.Between:
			rates[i] = power(f.decay, layers-d.Unit.Layer)
		case d.Unit.Stack == 0: // the embeddings
			rates[i] = power(f.decay, layers+1)
		}
	}
	return rates
}

// power returns xⁿ with the same bits on every machine, unlike math.Pow.
func power(x float64, n int) float64 {
	p := 1.0
	for range n {
		p *= x
	}
	return p
}
