package nn

import . "github.com/gomlx/gomlx/core/graph"

// customGradient returns forward(x) with the gradient that back computes, like
// torch.autograd.Function: back gets the outputs and the loss's gradient for each, and
// returns that for x. Other parameters that forward uses get no gradient.
func customGradient(x *Node, forward func(x *Node) []*Node, back func(y, dy []*Node) *Node) []*Node {
	return customGradients([]*Node{x}, func(x []*Node) []*Node { return forward(x[0]) }, back)
}

// customGradients is customGradient for a function of several nodes, with a back for
// each.
//
// GoMLX lets a single node define its own gradient. So each x passes through such a node,
// and so does each output, whose node records its gradient. Gradients are computed from
// later to earlier nodes, so all outputs' gradients are recorded before x's is needed.
func customGradients(x []*Node, forward func(x []*Node) []*Node, back ...func(y, dy []*Node) *Node) []*Node {
	var y, dy []*Node
	used := false // whether a gradient for x has read dy
	inputs := make([]*Node, len(x))
	for i := range x {
		inputs[i] = IdentityWithCustomGradient(x[i], func(_, _ *Node) *Node {
			used = true
			for k := range dy {
				if dy[k] == nil {
					dy[k] = ZerosLike(y[k])
				}
			}
			return back[i](y, dy)
		})
	}
	y = forward(inputs)
	dy = make([]*Node, len(y))
	outputs := make([]*Node, len(y))
	for i := range y {
		outputs[i] = IdentityWithCustomGradient(y[i], func(_, v *Node) *Node {
			if used { // another Gradient call begins
				dy = make([]*Node, len(y))
				used = false
			}
			dy[i] = v
			return v
		})
	}
	return outputs
}

// withGradients returns y, which was computed from the nodes x, with the gradients that back computes. back gets the loss's
// gradient for y, and returns those for all of x at once, so that they can share their work.
func withGradients(y *Node, x []*Node, back func(dy *Node) []*Node) *Node {
	g := y.Graph()

	// GoMLX asks only for the gradients of nodes that the result depends on. A branch that is never taken links it to each x.
	var dx []*Node
	link := ScalarZero(g, y.DType())
	for i := range x {
		input := IdentityWithCustomGradient(x[i], func(_, _ *Node) *Node { return dx[i] })
		link = Add(link, element(Reshape(input, -1), 0))
	}
	linked := Where(Const(g, true), StopGradient(y), BroadcastToShape(link, y.Shape()))

	return IdentityWithCustomGradient(linked, func(_, dy *Node) *Node {
		dx = back(dy)
		return dy
	})
}

// Unbind returns x[:, i] for each i of x [A, n, ...], like torch.unbind(x, 1). Its
// gradient is written by hand: the derived one would add n full-size tensors of mostly
// zeros.
func Unbind(x *Node) []*Node {
	return customGradient(x, func(x *Node) []*Node {
		slices := make([]*Node, x.Shape().Dim(1))
		for i := range slices {
			slices[i] = Squeeze(Slice(x, AxisRange(), AxisElem(i)), 1)
		}
		return slices
	}, func(_, dy []*Node) *Node {
		rows := make([]*Node, len(dy))
		for i, d := range dy {
			rows[i] = ExpandDims(d, 1)
		}
		return Concatenate(rows, 1)
	})
}

// SplitLast cuts the last axis of x into parts of these sizes, like torch.split. Its gradient is written by hand, as Unbind's is.
func SplitLast(x *Node, sizes ...int) []*Node {
	return customGradient(x, func(x *Node) (parts []*Node) {
		from := 0
		for _, size := range sizes {
			parts = append(parts, SliceAxis(x, -1, AxisRange(from, from+size)))
			from += size
		}
		return parts
	}, func(_, dy []*Node) *Node { return Concatenate(dy, -1) })
}
