package methods

import (
	"math"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/job/rng"
	"carillon/nn"
)

// magnitudeSuffix is the suffix of the tensor name of DoRA's magnitude vector.
const magnitudeSuffix = ".lora_magnitude_vector"

// doraLinear applies a linear layer whose weight W' is split into a magnitude and a direction for each row. The
// magnitudes m [out] are trained directly, and the directions with LoRA (DoRA: Liu et al., 2024,
// https://arxiv.org/abs/2402.09353, equation 5):
//
//	W' = m/|W + s·B·A| · (W + s·B·A)
//
// No gradient flows through the norm, as in section 4.3 of the paper. m starts at |W|. The output is that of the frozen
// layer plus two corrections, one for the magnitude and one from LoRA. As in PEFT, dropout applies only to these two:
//
//	y = x·Wᵀ + (m/|…| - 1)·drop(x)·Wᵀ + m/|…|·s·drop(x)·(B·A)ᵀ + b
func (l LoRA) doraLinear(p nn.Params, m nn.Linear, init nn.Init) *Node {
	key := peftPrefix + p.Path()
	s := l.Scale(p.Path())
	r := l.Rank(p.Path())
	a := p.Trainable(key+".lora_A.weight", init, r, m.In)
	b := p.Trainable(key+".lora_B.weight", nn.Zero, m.Out, r)
	magnitude := p.TrainableFrom(key+magnitudeSuffix, rowNorms(m.Name, m.InOut, m.In, m.Out), m.Out)

	factor := Div(magnitude, norms(m, MulScalar(b, s), a)) // [out]
	dropped := p.Dropout(m.X, l.LoraDropout)

	// The bias is not scaled, so it is added last.
	withoutBias := m
	withoutBias.Bias = nil

	correction := nn.MatT(MulScalar(nn.MatT(dropped, a), s), b) // [..., out]
	frozen := withoutBias.Apply(dropped)
	y := nn.MulVector(Add(frozen, correction), factor)

	// With dropout, y so far has drop(x)·Wᵀ where the formula's first term is x·Wᵀ. Add the difference.
	if dropped != m.X {
		y = Add(y, Sub(withoutBias.Apply(m.X), frozen))
	}
	if m.Bias != nil {
		y = nn.AddVector(y, m.Bias)
	}
	return y
}

// norms returns the row norms |W + B·A| [out], without a gradient.
func norms(m nn.Linear, b, a *Node) *Node {
	correction := nn.Mat(b, a) // [out, in]
	inputAxis := 1
	if m.InOut {
		correction = Transpose(correction, 0, 1) // [in, out]
		inputAxis = 0
	}

	w := Add(m.W, correction)
	return StopGradient(Sqrt(ReduceSum(Mul(w, w), inputAxis)))
}

// rowNorms returns an initializer that computes the row norms of the named base weight.
func rowNorms(name string, inOut bool, in, out int) nn.InitFromBase {
	return func(base nn.Base, _ rng.Key, dst []float32) error {
		w, err := base.Weight(name)
		if err != nil {
			return err
		}

		squares := make([]float64, out)
		for i, x := range w {
			o := i / in
			if inOut {
				o = i % out
			}
			squares[o] += float64(float64(x) * float64(x))
		}

		for o, sum := range squares {
			dst[o] = float32(math.Sqrt(sum))
		}
		return nil
	}
}
