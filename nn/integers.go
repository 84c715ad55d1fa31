package nn

import (
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/internal/rawgraph"
)

// IntegerKernels is a backend that multiplies by frozen matrices in 16-bit integers. Package kernels defines the results.
type IntegerKernels interface {
	// PackIntegers returns the rounded form of w for the product x·w, or if transposed, for x·wᵀ.
	PackIntegers(w *Node, transposed bool) (*Node, error)
	// UseIntegerKernel changes the new node y [..., n] to the product of x [..., k] and a packed matrix.
	UseIntegerKernel(y, x, packed *Node) error
}

// Integers are the two packed forms of a frozen matrix w. One serves the forward pass, and the other the backward pass.
type Integers struct {
	Plain      *Node // for x·w
	Transposed *Node // for x·wᵀ
}

// integersKey is the key of a matrix's Integers in a graph's state.
type integersKey struct{ w *Node }

// UseIntegers makes the linear layers whose weight is w multiply in integers. Other operations still read w.
func UseIntegers(w *Node, packed Integers) {
	rawgraph.Of(w.Graph()).AttachState(integersKey{w: w}, packed)
}

// MayUseIntegers reports whether a parameter is the weight of a linear layer in the graph so far. A router's does not count, because
// rounding would change the choice of experts.
func (p Params) MayUseIntegers(name string) bool { return p.b.multiplied[p.b.nodes[name]] }

// multiply returns x·w, or if transposed, x·wᵀ. It uses integers after UseIntegers, also for the gradient of x.
func multiply(x, w *Node, transposed bool) *Node {
	packed, ok := rawgraph.Of(w.Graph()).State(integersKey{w: w}).(Integers)
	switch {
	case !ok && transposed:
		return MatT(x, w)
	case !ok:
		return Mat(x, w)
	}

	forward := func(x *Node) []*Node { return []*Node{packed.product(x, w, transposed)} }
	backward := func(_, dy []*Node) *Node { return packed.product(dy[0], w, !transposed) }
	return customGradient(x, forward, backward)[0]
}

// product is the forward half of multiply. In a graph that is only analyzed, a float32 matmul stands for the kernel.
func (i Integers) product(x, w *Node, transposed bool) *Node {
	packed, axes := i.Plain, "io"
	if transposed {
		packed, axes = i.Transposed, "oi"
	}

	rows := letters[:x.Rank()-1]
	y := dotGeneral(x, w, rows+"i", axes, rows+"o")

	if cpu, ok := w.Graph().Backend().(IntegerKernels); ok {
		if err := cpu.UseIntegerKernel(y, x, packed); err != nil {
			panic(err)
		}
	}
	return y
}
