package nn

import (
	"math"

	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"
)

// Embedding returns the rows of table [V, d] at ids (int32 [B, T]): [B, T, d]. All ids
// must be in the table, because backends silently clamp an id that is out of range.
func Embedding(table, ids *Node) *Node {
	return Gather(table, ExpandDims(ids, -1))
}

// LayerNorm normalizes each row of x [..., d] to mean 0 and variance 1, and then applies the weight and the bias of
// module p (Ba et al., 2016, https://arxiv.org/abs/1607.06450).
func LayerNorm(p Params, x *Node, epsilon float64) *Node {
	d := x.Shape().Dim(-1)
	return LayerNormWith(x, p.Vector("weight", One, d), p.Vector("bias", Zero, d), epsilon)
}

// LayerNormWith applies layer normalization with the given gain and bias [d].
func LayerNormWith(x, gain, bias *Node, epsilon float64) *Node {
	return AddVector(MulVector(Standardize(x, epsilon), gain), bias)
}

// Standardize gives each row of x mean 0 and variance 1.
func Standardize(x *Node, epsilon float64) *Node {
	var scale *Node // [..., 1]
	forward := func(x *Node) []*Node {
		c := Sub(x, mean(x))
		scale = Inverse(Sqrt(AddScalar(mean(Mul(c, c)), epsilon)))
		return []*Node{Mul(c, scale)}
	}
	backward := func(y, dy []*Node) *Node {
		along := Mul(y[0], mean(Mul(y[0], dy[0])))
		return Mul(scale, Sub(Sub(dy[0], mean(dy[0])), along))
	}

	return customGradient(x, forward, backward)[0]
}

// RMSNorm applies RMSNormalize to x [..., d], and multiplies the result by the weight of module p (Zhang and
// Sennrich, 2019, https://arxiv.org/abs/1910.07467).
func RMSNorm(p Params, x *Node, epsilon float64) *Node {
	gain := p.Vector("weight", One, x.Shape().Dim(-1))
	return MulVector(RMSNormalize(x, epsilon), gain)
}

// RMSNormalize returns x / √(mean(x²) + epsilon), with the mean taken over the last axis.
func RMSNormalize(x *Node, epsilon float64) *Node {
	var scale *Node // [..., 1]
	forward := func(x *Node) []*Node {
		scale = Inverse(Sqrt(AddScalar(mean(Mul(x, x)), epsilon)))
		return []*Node{Mul(x, scale)}
	}
	backward := func(y, dy []*Node) *Node {
		along := Mul(y[0], mean(Mul(y[0], dy[0])))
		return Mul(scale, Sub(dy[0], along))
	}

	return customGradient(x, forward, backward)[0]
}

// mean returns the mean over the last axis, which is kept with length 1.
func mean(x *Node) *Node {
	return MulScalar(ReduceAndKeep(x, ReduceSum, -1), 1/float64(x.Shape().Dim(-1)))
}

// activations are the activation functions by their Hugging Face names.
var activations = map[string]func(*Node) *Node{
	"gelu_new":          geluTanh,
	"gelu_pytorch_tanh": geluTanh,
	"gelu_fast":         geluTanh,
	"gelu":              gelu,
	"relu":              relu,
	"silu":              silu,
	"swish":             silu,
	"tanh":              Tanh,
}

// Activate applies an activation function, given by its Hugging Face name. Validate the name with
// ConfigCheck.Activation first.
func Activate(name string, x *Node) *Node { return activations[name](x) }

// geluTanh is GELU in its tanh approximation (Hendrycks and Gimpel, 2016,
// https://arxiv.org/abs/1606.08415). The cube is computed with multiplications, because Pow is slow.
func geluTanh(x *Node) *Node {
	cube := Mul(Mul(x, x), x)
	t := Tanh(MulScalar(Add(x, MulScalar(cube, 0.044715)), math.Sqrt(2/math.Pi)))
	return MulScalar(Mul(x, AddScalar(t, 1.0)), 0.5)
}

// gelu is x times the normal CDF of x. Its hand-written gradient reuses the density from the forward pass.
func gelu(x *Node) *Node {
	var cdf, pdf *Node
	forward := func(x *Node) []*Node {
		cdf, pdf = normalDistribution(x)
		return []*Node{Mul(x, cdf)}
	}
	backward := func(_, dy []*Node) *Node { return Mul(dy[0], Add(cdf, Mul(x, pdf))) }

	return customGradient(x, forward, backward)[0]
}

// normalDistribution returns the standard normal CDF, within 7.5e-8, and the density (Abramowitz and Stegun, 1964,
// formula 26.2.17; PyTorch's erf on the CPU is the same). XLA's own Erf would call the C library, whose bits may
// differ between machines.
func normalDistribution(x *Node) (cdf, pdf *Node) {
	pdf = MulScalar(Exp(MulScalar(Mul(x, x), -0.5)), 1/math.Sqrt(2*math.Pi))
	t := Inverse(AddScalar(MulScalar(Abs(x), 0.2316419), 1.0))
	series := MulScalar(t, 1.330274429)
	for _, b := range []float64{-1.821255978, 1.781477937, -0.356563782, 0.319381530} {
		series = Mul(t, AddScalar(series, b))
	}

	tail := Mul(pdf, series)
	return Where(LessThan(x, ZerosLike(x)), tail, OneMinus(tail)), pdf
}

// silu returns x·sigmoid(x).
func silu(x *Node) *Node { return Mul(x, Logistic(x)) }

func relu(x *Node) *Node { return Max(x, ZerosLike(x)) }

// SoftPlus returns ln(1 + eˣ). GoMLX's version would call the C library, whose bits may differ between machines.
func SoftPlus(x *Node) *Node {
	// This form of log-sum-exp cannot overflow, and has the correct gradient even at x = 0.
	top := StopGradient(Max(x, ZerosLike(x)))
	return Add(top, Log(Add(Exp(Neg(top)), Exp(Sub(x, top)))))
}

// softCap returns limit·tanh(x/limit), or x if limit is 0 (Gemma 2: https://arxiv.org/abs/2408.00118, section 2).
func softCap(x *Node, limit float64) *Node {
	if limit == 0 {
		return x
	}
	return MulScalar(Tanh(MulScalar(x, 1/limit)), limit)
}

// Scale returns factor·x. A factor of 0 means that none is set, and leaves x unchanged.
func Scale(x *Node, factor float64) *Node {
	if factor == 0 || factor == 1 {
		return x
	}
	return MulScalar(x, factor)
}

// indices returns an int32 tensor whose elements are their index along an axis.
func indices(g *Graph, axis int, dims ...int) *Node {
	return Iota(g, shapes.Make(dtypes.Int32, dims...), axis)
}

// masked returns x where the mask, which is broadcast, is true, and 0 elsewhere.
func masked(mask, x *Node) *Node {
	return Where(BroadcastToDims(mask, x.Shape().Dimensions...), x, ZerosLike(x))
}

// PadZeros returns x with zeros before and after it along an axis.
func PadZeros(x *Node, axis, before, after int) *Node {
	zeros := func(n int) *Node {
		shape := x.Shape().Clone()
		shape.Dimensions[axis] = n
		return Zeros(x.Graph(), shape)
	}

	if before > 0 {
		x = Concatenate([]*Node{zeros(before), x}, axis)
	}
	if after > 0 {
		x = Concatenate([]*Node{x, zeros(after)}, axis)
	}
	return x
}

// pickRows returns x[b, at[b, e]] for each b and e, as [B·E, d]. x is [B, T, d], and at is int32 [B, E].
func pickRows(x, at *Node) *Node {
	s := x.Shape()
	row := Add(MulScalar(Iota(x.Graph(), at.Shape(), 0), int32(s.Dim(1))), at)
	return Embedding(Reshape(x, -1, s.Dim(2)), Reshape(row, -1))
}
