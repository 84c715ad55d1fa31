package methods

import (
	"fmt"
	"math"
	"strings"
)

// Tensor is a named parameter. Data holds its values in row-major order.
type Tensor struct {
	Name  string
	Shape []int
	Data  []float32
}

// Merger is a method that can be merged into the model's own weights, so that the model
// alone gives the same outputs.
type Merger interface {
	// Merge folds the trained tensors that belong to the base parameter w into its values, in place, and
	// returns the names of the tensors that it has used. inOut is true if the base model stores linear
	// weights as [in, out].
	Merge(w Tensor, inOut bool, trained map[string]Tensor) (used []string, err error)
}

// Merge adds a module's correction to its weight, W + s·B·A. With DoRA it then scales the
// rows to their trained magnitudes.
func (l LoRA) Merge(w Tensor, inOut bool, trained map[string]Tensor) (used []string, err error) {
	if IsExperts(w.Name) && l.targetsParameter(w.Name) {
		return l.mergeExperts(w, trained)
	}

	path, isWeight := strings.CutSuffix(w.Name, ".weight")
	if !isWeight {
		return nil, nil
	}

	if rows := trained[peftPrefix+path+TrainableTokensSuffix]; rows.Name != "" {
		return []string{rows.Name}, mergeTokens(w, rows, l.tokensOf(path))
	}

	key := peftPrefix + path
	a := trained[key+".lora_A.weight"]
	b := trained[key+".lora_B.weight"]
	if embeddingA := trained[key+".lora_embedding_A"]; embeddingA.Name != "" {
		a = embeddingA
		b = trained[key+".lora_embedding_B"]
		inOut = true // An embedding table is always [in, out]: it has a row for each token.
	}
	if a.Name == "" {
		return nil, nil
	}

	if !correctionFits(w, a, b, inOut) {
		return nil, misfitError(w, a, b)
	}

	sum := addLoRA(w, a, b, l.Scale(l.TargetAt(path)), inOut)
	used = []string{a.Name, b.Name}

	if m := trained[key+magnitudeSuffix]; m.Name != "" {
		if len(m.Data) != b.Shape[0] {
			return nil, fmt.Errorf("tensor %s has shape %v; expected [%d]", m.Name, m.Shape, b.Shape[0])
		}
		setRowNorms(sum, m.Data, a.Shape[1], inOut)
		used = append(used, m.Name)
	}

	for i, x := range sum {
		w.Data[i] = float32(x)
	}
	return used, nil
}

func misfitError(w, a, b Tensor) error {
	return fmt.Errorf("tensors %s %v and %s %v do not fit the weight of shape %v: the adapter is for another base model",
		a.Name, a.Shape, b.Name, b.Shape, w.Shape)
}

// correctionFits reports whether the product B·A exists, and has as many inputs and outputs as the weight.
func correctionFits(w, a, b Tensor, inOut bool) bool {
	if len(w.Shape) != 2 || len(a.Shape) != 2 || len(b.Shape) != 2 {
		return false
	}

	out := w.Shape[0]
	in := w.Shape[1]
	if inOut {
		out, in = in, out
	}

	sameRank := a.Shape[0] == b.Shape[1]
	return sameRank && a.Shape[1] == in && b.Shape[0] == out
}

// addLoRA returns W + s·B·A in W's layout. Each product is rounded (no fused
// multiply-add), so that all machines give the same bits.
func addLoRA(w, a, b Tensor, s float64, inOut bool) []float64 {
	r := a.Shape[0]
	in := a.Shape[1]
	out := b.Shape[0]

	sum := make([]float64, len(w.Data))
	for i, x := range w.Data {
		sum[i] = float64(x)
	}

	row := make([]float64, in)
	for o := range out {
		clear(row)
		for k := range r {
			factor := s * float64(b.Data[o*r+k])
			for i, x := range a.Data[k*in:][:in] {
				row[i] += float64(factor * float64(x))
			}
		}
		for i, x := range row {
			sum[weightIndex(o, i, in, out, inOut)] += x
		}
	}
	return sum
}

// weightIndex returns the index in W of the element for output o and input i.
func weightIndex(o, i, in, out int, inOut bool) int {
	if inOut {
		return i*out + o
	}
	return o*in + i
}

// setRowNorms scales each output's row of w to the magnitude in m.
func setRowNorms(w []float64, m []float32, in int, inOut bool) {
	for o, length := range m {
		squares := 0.0
		for i := range in {
			x := w[weightIndex(o, i, in, len(m), inOut)]
			squares += float64(x * x)
		}

		factor := float64(length) / math.Sqrt(squares)
		for i := range in {
			w[weightIndex(o, i, in, len(m), inOut)] *= factor
		}
	}
}

// Merge multiplies a parameter by the trained factors. Factors for the outputs scale the weight and the bias;
// factors for the inputs scale only the weight.
func (m IA3) Merge(w Tensor, inOut bool, trained map[string]Tensor) (used []string, err error) {
	path, isBias := strings.CutSuffix(w.Name, ".bias")
	path, _ = strings.CutSuffix(path, ".weight")
	isWeightOrBias := path != w.Name
	factors := trained[peftPrefix+path+".ia3_l"]
	if !isWeightOrBias || factors.Name == "" {
		return nil, nil
	}

	scalesInputs := m.feedForward.has(path)
	if isBias && scalesInputs {
		return nil, nil
	}

	// The first axis holds the inputs of an [in, out] weight, and the outputs of an [out, in] weight. The outputs of a
	// bias are on its last axis.
	onFirstAxis := !isBias && scalesInputs == inOut
	axis := len(w.Shape) - 1
	if onFirstAxis {
		axis = 0
	}

	n := len(factors.Data)
	if n == 0 || w.Shape[axis] != n {
		return nil, fmt.Errorf("tensor %s %v does not fit the parameter of shape %v: the adapter is for another base model",
			factors.Name, factors.Shape, w.Shape)
	}

	for i := range w.Data {
		at := i % n
		if onFirstAxis {
			at = i / (len(w.Data) / n)
		}
		w.Data[i] = float32(float64(w.Data[i]) * float64(factors.Data[at]))
	}
	return []string{factors.Name}, nil
}
