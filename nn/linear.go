package nn

import . "github.com/gomlx/gomlx/core/graph"

// Linear describes a linear layer y = x·W + bias and its input, for a fine-tuning method that changes the layer.
type Linear struct {
	X           *Node // [..., In]
	W           *Node // [In, Out] if InOut, else [Out, In]
	Bias        *Node // [Out] or nil
	In, Out     int
	InOut       bool // whether W is stored transposed, as in GPT-2's Conv1D
	Role        Role
	Name        string // the name of parameter W
	IsParameter bool   // whether W is a plain parameter in transformers, so that target_modules cannot select it
}

// Apply returns the output [..., Out] of the unmodified base layer, for an input [..., In].
func (m Linear) Apply(x *Node) *Node {
	y := multiply(x, m.W, !m.InOut)
	if m.Bias != nil {
		y = AddVector(y, m.Bias)
	}
	return y
}

// Conv1D applies GPT-2's linear layer at p, whose weight is [in, out], to x [..., in].
// std is the standard deviation of the weight's initial value.
func Conv1D(p Params, x *Node, out int, std float64) *Node {
	in := x.Shape().Dim(-1)
	return applyLinear(p, Linear{
		X:     x,
		In:    in,
		Out:   out,
		InOut: true,
		W:     p.linearWeight(Normal(std), in, out),
		Bias:  p.bias(out),
	})
}

// LinearOf applies the linear layer at p, whose weight is [out, in], to x [..., in]. std
// is the standard deviation of the weight's initial value.
func LinearOf(p Params, x *Node, out int, bias bool, std float64) *Node {
	in := x.Shape().Dim(-1)
	m := Linear{X: x, In: in, Out: out, W: p.linearWeight(Normal(std), out, in)}
	if bias {
		m.Bias = p.bias(out)
	}
	return applyLinear(p, m)
}

// applyLinear applies a linear layer, including any change that the fine-tuning method makes to it.
func applyLinear(p Params, m Linear) *Node {
	if !m.IsParameter {
		p.b.modules = append(p.b.modules, p.path)
	}

	m.Role = p.role
	if m.Name == "" {
		m.Name = p.In("weight").path
	}

	if m.Role != Router {
		p.b.multiplied[m.W] = true
	}

	// The layers outside the blocks compute the logits and the scores that a loss reads, and rounding a router's logits
	// would make experts tie. These save little or nothing for the backward pass.
	keep := Keep
	if !p.inBlock() || m.Role == Router {
		keep = keepFloat32
	}

	if method, ok := p.b.method.(Linears); ok {
		return keep(method.Linear(p, m))
	}
	return keep(m.Apply(m.X))
}

// Mat returns x·w for x [..., in] and w [in, out].
func Mat(x, w *Node) *Node {
	rows := letters[:x.Rank()-1]
	return einsum(x, w, rows+"i", "io", rows+"o")
}

// MatT returns x·wᵀ for x [..., in] and w [out, in].
func MatT(x, w *Node) *Node {
	rows := letters[:x.Rank()-1]
	return einsum(x, w, rows+"i", "oi", rows+"o")
}

// letters names the leading axes of a matmul's input in einsum notation.
const letters = "abcdefgh"

// AddVector adds v [n] to each row of x [..., n].
func AddVector(x, v *Node) *Node { return Add(x, ExpandLeft(v, x.Rank())) }

// MulVector multiplies each row of x [..., n] by v [n].
func MulVector(x, v *Node) *Node { return Mul(x, ExpandLeft(v, x.Rank())) }

// ExpandLeft adds axes of length 1 in front of x's axes, up to rank.
func ExpandLeft(x *Node, rank int) *Node {
	dims := make([]int, rank)
	for i := range dims {
		dims[i] = 1
	}
	copy(dims[rank-x.Rank():], x.Shape().Dimensions)
	return Reshape(x, dims...)
}
