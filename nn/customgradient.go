package nn

import . "github.com/gomlx/gomlx/core/graph"

// customGradient returns forward(x) with a hand-written gradient, like torch.autograd.Function. back receives the
// outputs y and their gradients dy, and returns the gradient for x. Other nodes that forward uses get no gradient.
func customGradient(x *Node, forward func(x *Node) []*Node, back func(y, dy []*Node) *Node) []*Node {
	return customGradients([]*Node{x}, func(x []*Node) []*Node { return forward(x[0]) }, back)
}

// customGradients returns forward(x) for several inputs, with hand-written gradients. back[i] returns the gradient
// for x[i].
//
// GoMLX supports custom gradients only on identity nodes, so every input and every output is wrapped in one. The
// identity node of an output records the incoming gradient in dy. The identity node of an input discards the
// automatic gradient, and calls back[i] instead. Autodiff visits the nodes in reverse order of their creation, so
// dy is complete before the first input needs it.
func customGradients(x []*Node, forward func(x []*Node) []*Node, back ...func(y, dy []*Node) *Node) []*Node {
	var y, dy []*Node
	dyWasRead := false // whether a gradient for x has read dy
	inputs := make([]*Node, len(x))
	for i := range x {
		inputs[i] = IdentityWithCustomGradient(x[i], func(_, _ *Node) *Node {
			dyWasRead = true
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
			if dyWasRead {
				// An input has already consumed dy, so this gradient belongs to a new backward pass over the same
				// graph. Forget the gradients of the previous pass.
				dy = make([]*Node, len(y))
				dyWasRead = false
			}
			dy[i] = v
			return v
		})
	}
	return outputs
}

// withGradients attaches hand-written gradients to y, which was computed from the nodes x. back receives the
// gradient for y. It returns the gradients for all of x at once, so that they can share intermediate results.
func withGradients(y *Node, x []*Node, back func(dy *Node) []*Node) *Node {
	g := y.Graph()

	// GoMLX computes gradients only for nodes that the result depends on. So make the result depend on each x,
	// through a branch of Where that is never taken.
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

// unbind returns x[:, i] for each i of x [A, n, ...], like torch.unbind(x, 1). Its
// gradient is written by hand, because autodiff would add n full-size tensors of mostly zeros.
func unbind(x *Node) []*Node {
	forward := func(x *Node) []*Node {
		slices := make([]*Node, x.Shape().Dim(1))
		for i := range slices {
			slices[i] = Squeeze(Slice(x, AxisRange(), AxisElem(i)), 1)
		}
		return slices
	}

	backward := func(_, dy []*Node) *Node {
		rows := make([]*Node, len(dy))
		for i, d := range dy {
			rows[i] = ExpandDims(d, 1)
		}
		return Concatenate(rows, 1)
	}

	return customGradient(x, forward, backward)
}

// SplitLast cuts the last axis of x into parts of these sizes, like torch.split. Its gradient is written by hand,
// because autodiff would add up one full-size tensor of mostly zeros for each part.
func SplitLast(x *Node, sizes ...int) []*Node {
	forward := func(x *Node) (parts []*Node) {
		from := 0
		for _, size := range sizes {
			parts = append(parts, SliceAxis(x, -1, AxisRange(from, from+size)))
			from += size
		}
		return parts
	}
	backward := func(_, dy []*Node) *Node { return Concatenate(dy, -1) }

	return customGradient(x, forward, backward)
}
