package model

import (
	"slices"

	"carillon/model/backend"

	"github.com/gomlx/compute"
	. "github.com/gomlx/gomlx/core/graph"
)

// adder gets the pieces of a gradient, each with its index in the flat vector.
type adder func(at int, piece []float32)

// addInto returns the adder that adds to a vector.
func addInto(vector []float32) adder {
	return func(at int, piece []float32) {
		for i, x := range piece {
			vector[at+i] += x
		}
	}
}

// packGradient is what a unit's program returns for a pack: its gradient, in its shape. For an embedding
// table [V, d] it is the gradient of the rows that were looked up [..., d], and then their ids, int32 [...],
// like PyTorch's sparse gradient. A lane touches few of the table's rows.
type packGradient []compute.Buffer

// taker gets the gradients of packs, and frees them.
type taker func(pack, packGradient) error

// toHost returns the taker that gives all gradients to add, at the latest when d is flushed. An id's rows come in the order of
// the tokens.
func toHost(d *downloads, add adder) taker {
	return func(p pack, g packGradient) error {
		return d.add(g, func(words [][]uint32) {
			values := as[float32](words[0])
			if len(words) == 1 {
				add(p.from, values)
				return
			}
			rows := p.shape.Dim(0)
			width := p.shape.Dim(1)
			for i, id := range as[int32](words[1]) {
				add(p.from+width*max(0, min(int(id), rows-1)), values[i*width:][:width]) // the lookup clamps, too
			}
		})
	}
}

// discard is the taker that needs no gradient.
func discard(_ pack, g packGradient) error { return backend.Free(g...) }

// onlyLookup returns the node that looks up rows of a pack's table (nn.Embedding), if nothing else in the graph reads
// the table. Otherwise it returns nil.
func onlyLookup(table *Node) *Node {
	readers := slices.DeleteFunc(slices.Clone(table.Graph().Nodes()), func(n *Node) bool { return !slices.Contains(n.Inputs(), table) })
	if table.Type() != NodeTypeParameter || table.Rank() != 2 || len(readers) != 1 || readers[0].Type() != NodeTypeGather {
		return nil
	}
	if ids := readers[0].Inputs()[1]; ids.Shape().Dim(-1) != 1 || readers[0].Shape().Size() != ids.Shape().Size()*table.Shape().Dim(1) {
		return nil
	}
	return readers[0]
}

// wantedOf returns the nodes of a pack whose gradients are wanted, and the function that makes the
// program's outputs of these gradients: see packGradient.
func (b *unitGraph) wantedOf(p pack, byRows bool) (wanted []*Node, outputs func(gradients []*Node) []*Node) {
	for _, x := range p.tensors {
		wanted = append(wanted, b.trained[b.session.trainables.decls[x.decl].Key])
	}
	if lookup := onlyLookup(wanted[0]); byRows && lookup != nil {
		return []*Node{lookup}, func(gradients []*Node) []*Node { return []*Node{gradients[0], lookup.Inputs()[1]} }
	}
	return wanted, func(gradients []*Node) []*Node { return []*Node{p.join(gradients)} }
}
