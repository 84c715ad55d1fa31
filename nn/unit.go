package nn

import (
	"errors"
	"slices"

	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"
)

// A Unit is a part of a model's graph that becomes a program of its own: a block of a stack, or
// what lies before a stack or after the last one.
type Unit struct{ Stack, Layer int }

// Between is the Layer of a unit that is not a block. Such a unit ends where the stack with its number begins.
const Between = -1

// UnitBuilder builds one unit of a model's graph. The code of all earlier units runs too, but gets zeros in place
// of parameters. The unit must not use any node that depends on those zeros.
type UnitBuilder struct {
	Unit
	First  int     // number of the graph's first stack; a part of the model may be built alone
	In     []*Node // for a block: x and its stack's shared inputs; for other units: the previous stack's outputs
	Number *Node   // uint32 [2]: the block's number in its stack, and its first dropout site

	// If Keep is set, Build appends expensive results, such as the outputs of linear layers, to Kept. Otherwise
	// Kept may hold their saved values, which are then used instead of being recomputed.
	Keep bool
	Kept []*Node

	stack  int            // number of the next stack
	active bool           // whether the running code belongs to the unit
	others map[*Node]bool // the zeros that replace the parameters of other units
	reused int            // number of nodes of Kept used so far
}

// Build runs build, which is the code of the whole model, until the unit ends. It returns the unit's outputs: the
// result of a block, the inputs of the next stack, or, after the last stack, the results of build.
func (u *UnitBuilder) Build(p Params, build func() []*Node) (outputs []*Node) {
	p.b.graph.AttachState(unitKey{}, u)
	p.b.unit = u
	u.stack = u.First
	u.others = map[*Node]bool{}
	u.active = u.Layer == Between && u.Stack == u.First

	defer func() {
		if thrown := recover(); thrown != nil {
			end, ok := thrown.(unitEnd)
			if !ok {
				panic(thrown)
			}
			outputs = end
		}
		u.check(outputs)
	}()

	return build()
}

// unitEnd holds a unit's outputs. It is the panic value that leaves the model's code at the end of the unit.
type unitEnd []*Node

// enterStack replaces a stack of blocks. If the unit ends before or inside the stack, it panics with the unit's
// outputs. If the unit follows the stack, it returns the unit's input. Otherwise it returns a placeholder.
func (u *UnitBuilder) enterStack(p Params, s Layers, block func(int, []*Node) *Node, in []*Node) *Node {
	stack := u.stack
	u.stack++

	switch {
	case u.Stack == stack && u.Layer == Between:
		panic(unitEnd(in))
	case u.Stack == stack:
		u.active = true
		panic(unitEnd{p.enterBlock(s, u.Layer, block, slices.Clone(u.In))})
	case u.Stack == stack+1 && u.Layer == Between:
		u.active = true
		return u.In[0]
	}
	return in[0]
}

// zeros returns the placeholder for a parameter of another unit.
func (u *UnitBuilder) zeros(g *Graph, dims []int) *Node {
	x := Zeros(g, shapes.Make(dtypes.Float32, dims...))
	u.others[x] = true
	return x
}

// check panics if an output depends on a parameter of another unit.
func (u *UnitBuilder) check(outputs []*Node) {
	seen := map[*Node]bool{}
	var visit func(x *Node)
	visit = func(x *Node) {
		if u.others[x] {
			panic(errors.New("a block uses a node that depends on parameters and is not in its inputs"))
		}
		if !seen[x] {
			seen[x] = true
			for _, in := range x.Inputs() {
				visit(in)
			}
		}
	}

	for _, x := range outputs {
		visit(x)
	}
}

// unitKey is the key of the UnitBuilder in a graph's state.
type unitKey struct{}

// Keep marks x as expensive to compute, and returns it. A unit's forward program can save such values, and its
// backward program then takes them as inputs instead of recomputing them.
func Keep(x *Node) *Node {
	u, ok := x.Graph().State(unitKey{}).(*UnitBuilder)
	switch {
	case !ok || !u.active:
		return x
	case u.Keep:
		u.Kept = append(u.Kept, x)
		return x
	case u.reused == len(u.Kept):
		return x
	}

	kept := u.Kept[u.reused]
	u.reused++

	// The branch that is never taken lets the gradient flow to x.
	forward := func(x *Node) []*Node { return []*Node{Where(Const(x.Graph(), true), kept, x)} }
	backward := func(_, dy []*Node) *Node { return dy[0] }
	return customGradient(x, forward, backward)[0]
}
