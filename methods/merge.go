package methods

import (
	"fmt"
	"math"
	"strings"

	"carillon/internal/parallel"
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

	used = []string{a.Name, b.Name}
	magnitudes := trained[key+magnitudeSuffix]
	if magnitudes.Name != "" {
		if len(magnitudes.Data) != b.Shape[0] {
			return nil, fmt.Errorf("tensor %s has shape %v; expected [%d]", magnitudes.Name, magnitudes.Shape, b.Shape[0])
		}
		used = append(used, magnitudes.Name)
	}

	addLoRA(w, a, b, l.Scale(l.TargetAt(path)), magnitudes.Data, inOut)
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

// addLoRA replaces W by W + s·B·A. If magnitudes is not nil, it scales each output's row to that norm, as DoRA does. It computes in
// float64, and rounds each product (no fused multiply-add), so that all machines give the same bits.
func addLoRA(w, a, b Tensor, s float64, magnitudes []float32, inOut bool) {
	const rowsAtOnce = 64

	r := a.Shape[0]
	in := a.Shape[1]
	out := b.Shape[0]

	// These are the strides of W's outputs and inputs.
	perOutput, perInput := in, 1
	if inOut {
		perOutput, perInput = 1, out
	}

	wide := make([]float64, len(a.Data))
	for i, x := range a.Data {
		wide[i] = float64(x)
	}

	parallel.Chunks(out, rowsAtOnce, func(from, to int) {
		row := make([]float64, in)
		factors := make([]float64, r)

		for o := from; o < to; o++ {
			for k := range factors {
				factors[k] = s * float64(b.Data[o*r+k])
			}
			combineRows(row, wide, factors)

			values := w.Data[o*perOutput:]
			for i := range row {
				row[i] += float64(values[i*perInput])
			}
			if magnitudes != nil {
				setNorm(row, magnitudes[o])
			}
			for i, x := range row {
				values[i*perInput] = float32(x)
			}
		}
	})
}

// combineRows sets sum [n] to factors [r] times rows [r, n]. It adds the rows in order, but four in each pass over the sum.
func combineRows(sum, rows, factors []float64) {
	n := len(sum)
	clear(sum)

	for ; len(factors) >= 4; factors, rows = factors[4:], rows[4*n:] {
		f0, f1, f2, f3 := factors[0], factors[1], factors[2], factors[3]
		r0, r1, r2, r3 := rows[:n], rows[n:][:n], rows[2*n:][:n], rows[3*n:][:n]
		for i, x := range sum {
			sum[i] = x + float64(f0*r0[i]) + float64(f1*r1[i]) + float64(f2*r2[i]) + float64(f3*r3[i])
		}
	}

	for k, factor := range factors {
		for i, x := range rows[k*n:][:n] {
			sum[i] += float64(factor * x)
		}
	}
}

// setNorm scales a vector to a Euclidean norm.
func setNorm(vector []float64, norm float32) {
	squares := 0.0
	for _, x := range vector {
		squares += float64(x * x)
	}

	factor := float64(norm) / math.Sqrt(squares)
	for i := range vector {
		vector[i] *= factor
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
