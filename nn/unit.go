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

// Between is the Layer of a unit that is not a block. It ends where its stack begins.
const Between = -1

// UnitBuilder builds one unit of a model's graph. The code of the other units runs too, as far as
// it comes before, but with zeros in place of parameters: nothing of it may be used by this unit.
type UnitBuilder struct {
	Unit
	First  int     // number of the graph's first stack; a part of the model may be built alone
	In     []*Node // for a block: x and its stack's shared inputs; for other units: the previous stack's outputs
	Number *Node   // uint32 [2]: the block's number in its stack, and its first dropout site
	Keep   bool    // list the outputs of linear layers in Kept
	Kept   []*Node // without Keep: their saved outputs, which are not recomputed

	stack  int // number of the next stack
	active bool
	others map[*Node]bool // stand for parameters of other units
	reused int            // nodes of Kept that were used again
}

// Build returns the unit's outputs: what a block returns, what a stack begins with, or after the
// last stack what build returns.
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

// unitEnd is thrown where a unit ends, with its outputs.
type unitEnd []*Node

// enterStack is called where a stack begins. If it is not the unit's own, or the one before, it
// returns a node that nobody uses.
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

// zeros stands for a parameter of another unit.
func (u *UnitBuilder) zeros(g *Graph, dims []int) *Node {
	x := Zeros(g, shapes.Make(dtypes.Float32, dims...))
	u.others[x] = true
	return x
}

// check panics if the unit uses a parameter outside of its code.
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

// Keep returns x, which takes long to compute. Where the unit's gradient is computed, the value is
// an input.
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
	return customGradient(x, func(x *Node) []*Node { return []*Node{Where(Const(x.Graph(), true), kept, x)} },
		func(_, dy []*Node) *Node { return dy[0] })[0]
}
