package model

import (
	"slices"

	"carillon/backend"

	"github.com/gomlx/compute"
	. "github.com/gomlx/gomlx/core/graph"
)

// adder receives the pieces of a gradient, each with its offset in the flat vector of all trainable parameters.
type adder func(at int, piece []float32)

// addInto returns the adder that adds to a vector.
func addInto(vector []float32) adder {
	return func(at int, piece []float32) {
		for i, x := range piece {
			vector[at+i] += x
		}
	}
}

// packGradient holds the gradient of a pack, which is one device buffer of trainable parameters.
//
// A dense gradient is one buffer with the pack's shape. An embedding table [V, d] may have a sparse gradient as in
// PyTorch, because a lane touches few of its rows. A sparse gradient is two buffers: the gradient of the rows that
// were looked up [..., d], and their ids, int32 [...].
type packGradient []compute.Buffer

// gradientSink receives the gradient of a pack, and is responsible for freeing it.
type gradientSink func(pack, packGradient) error

// toHost returns a gradientSink that downloads the gradients and passes them to add, at the latest when d is flushed.
// The rows of a sparse gradient are added in token order.
func toHost(d *downloads, add adder) gradientSink {
	return func(p pack, g packGradient) error {
		return d.add(g, func(words [][]uint32) {
			values := as[float32](words[0])
			if len(words) == 1 { // The gradient is dense.
				add(p.from, values)
				return
			}

			rows := p.shape.Dim(0)
			width := p.shape.Dim(1)
			for i, id := range as[int32](words[1]) {
				// The forward lookup clamps an id that is out of range, so the gradient belongs to the clamped row.
				row := max(0, min(int(id), rows-1))
				add(p.from+width*row, values[i*width:][:width])
			}
		})
	}
}

// discard is a gradientSink that frees the gradient without reading it.
func discard(_ pack, g packGradient) error { return backend.Free(g...) }

// onlyLookup returns the embedding lookup (nn.Embedding) that reads a table, if it is the table's only reader. The
// table's gradient can then be sparse. Otherwise onlyLookup returns nil.
func onlyLookup(table *Node) *Node {
	if table.Type() != NodeTypeParameter || table.Rank() != 2 {
		return nil
	}

	var readers []*Node
	for _, n := range table.Graph().Nodes() {
		if slices.Contains(n.Inputs(), table) {
			readers = append(readers, n)
		}
	}
	if len(readers) != 1 || readers[0].Type() != NodeTypeGather {
		return nil
	}

	lookup := readers[0]
	ids := lookup.Inputs()[1].Shape()
	readsWholeRows := ids.Dim(-1) == 1 && lookup.Shape().Size() == ids.Size()*table.Shape().Dim(1)
	if !readsWholeRows {
		return nil
	}
	return lookup
}

// wantedOf returns the graph nodes whose gradients make up the gradient of pack p: the pack's tensors, or for a
// sparse gradient, the result of the embedding lookup. The returned function turns the gradients of those nodes into
// program outputs, in the layout of a packGradient. The gradient is dense unless allowSparse is true.
func (b *unitGraph) wantedOf(p pack, allowSparse bool) (wanted []*Node, format func(gradients []*Node) []*Node) {
	for _, x := range p.tensors {
		wanted = append(wanted, b.trained[b.session.trainables.decls[x.decl].Key])
	}

	if lookup := onlyLookup(wanted[0]); allowSparse && lookup != nil {
		sparse := func(gradients []*Node) []*Node { return []*Node{gradients[0], lookup.Inputs()[1]} }
		return []*Node{lookup}, sparse
	}

	dense := func(gradients []*Node) []*Node { return []*Node{p.join(gradients)} }
	return wanted, dense
}
