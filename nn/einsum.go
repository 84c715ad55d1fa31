package nn

import (
	"strings"

	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"
)

// bf16Alias is the alias of a node that marks graphs with bfloat16 products.
const bf16Alias = "/products of bfloat16"

// UseBF16 rounds the factors of all later matrix products in the graph to bfloat16, also
// in their gradients. Sums and everything else stay float32.
func (p Params) UseBF16() Params {
	Identity(Scalar(p.b.graph, dtypes.Float32, 0)).WithAlias(bf16Alias)
	return p
}

// factor returns x as a product reads it: rounded to bfloat16, if the graph uses that. XLA removes a conversion
// from bfloat16 and back.
func factor(x *Node) *Node {
	if x.Graph().GetNodeByAlias(bf16Alias) == nil {
		return x
	}
	return ConvertDType(x, dtypes.BFloat16)
}

// einsum multiplies a and b and sums over the axes that out lacks, like torch.einsum:
// axes are letters, "td", "sd" and "ts" are x·yᵀ. Axes that are in a, b and out must come
// first in out. Its gradients are written by hand: the derived ones would transpose whole weight gradients, and
// would not round their factors to bfloat16.
func einsum(a, b *Node, left, right, out string) *Node {
	return einsumOf(factor, a, b, left, right, out)
}

// einsum32 is einsum in float32, also in a graph with bfloat16 products.
func einsum32(a, b *Node, left, right, out string) *Node {
	return einsumOf(func(x *Node) *Node { return x }, a, b, left, right, out)
}

func einsumOf(factor func(*Node) *Node, a, b *Node, left, right, out string) *Node {
	return customGradients([]*Node{a, b}, func(x []*Node) []*Node {
		return []*Node{dotGeneral(factor(x[0]), factor(x[1]), left, right, out)}
	}, func(_, dy []*Node) *Node {
		return dotGeneral(factor(dy[0]), factor(b), out, right, left)
	}, func(_, dy []*Node) *Node {
		return dotGeneral(factor(dy[0]), factor(a), out, left, right)
	})[0]
}

// dotGeneral is einsum for factors that may be bfloat16; the sums are float32.
func dotGeneral(a, b *Node, left, right, out string) *Node {
	first := strings.IndexFunc(out, func(axis rune) bool { return strings.ContainsRune(left, axis) != strings.ContainsRune(right, axis) })
	if first >= 0 && strings.ContainsRune(right, rune(out[first])) { // engines put the axes of the left factor first
		a, b, left, right = b, a, right, left
	}
	var summed, batch [2][]int
	for i, axis := range left {
		k := strings.IndexRune(right, axis)
		switch {
		case k < 0:
		case strings.ContainsRune(out, axis):
			batch[0], batch[1] = append(batch[0], i), append(batch[1], k)
		default:
			summed[0], summed[1] = append(summed[0], i), append(summed[1], k)
		}
	}
	dot := Dot(a, b)
	if a.DType() == dtypes.BFloat16 {
		dot = dot.WithOutputDType(dtypes.Float32)
	}
	return dot.General(summed[0], batch[0], summed[1], batch[1])
}
