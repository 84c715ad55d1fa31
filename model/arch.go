package model

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"
	"github.com/gomlx/gomlx/support/exceptions"

	"carillon/families"
	"carillon/nn"
)

// inputs are the nodes of a batch.
type inputs struct {
	tokens, labels, mask, positions *Node     // int32 [B, T]
	decoderTokens, decoderLabels    *Node     // int32 [B, Td]; nil without a decoder
	labelSets                       *Node     // multi_label: int32 [B, labels], see shard.Batch.Targets
	part                            *lossPart // the tokens whose loss is computed; nil: all
}

// targets returns the target of each row, int32 [B]: the first of its labels.
func (in inputs) targets() *Node { return Squeeze(Slice(in.labels, AxisRange(), AxisElem(0)), 1) }

// batchNodes creates the inputs of a graph for a batch: an int32 [4, B, T], for multi_label
// an int32 [B, labels], and for a model with a decoder an int32 [2, B, Td].
func (t task) batchNodes(g *Graph, key programKey) inputs {
	batch := Parameter(g, "batch", shapes.Make(dtypes.Int32, 4, key.rows, key.len))
	in := inputs{tokens: batchSlice(batch, 0), labels: batchSlice(batch, 1), mask: batchSlice(batch, 2), positions: batchSlice(batch, 3)}
	if t.head().labelSets {
		in.labelSets = Parameter(g, "label_sets", shapes.Make(dtypes.Int32, key.rows, t.outputs))
	}
	if key.target > 0 {
		decoder := Parameter(g, "decoder", shapes.Make(dtypes.Int32, 2, key.rows, key.target))
		in.decoderTokens, in.decoderLabels = batchSlice(decoder, 0), batchSlice(decoder, 1)
	}
	return in
}

// batchSlice returns x[i] of x [n, B, T].
func batchSlice(x *Node, i int) *Node {
	dims := x.Shape().Dimensions
	return Reshape(Slice(x, AxisElem(i)), dims[1], dims[2])
}

// outline records what a model's code asks for while it builds a graph.
type outline struct {
	decls  []nn.Decl // the parameters, sorted by name
	params nn.Params // has the modules, the stacks of blocks, and which units use a parameter
}

// outlineOf returns the outline of a task's loss.
func outlineOf(be compute.Backend, arch families.Architecture, method nn.Method, t task) (outline, error) {
	return outlineOfGraph(be, method, t, func(p nn.Params, in inputs) { t.loss(arch, p, in) })
}

// outlineOfGraph builds a graph on a task's inputs without running it.
func outlineOfGraph(be compute.Backend, method nn.Method, t task, build func(nn.Params, inputs)) (o outline, err error) {
	g := NewGraph(be, "outline")
	defer g.Finalize()
	err = try(func() error {
		in := t.batchNodes(g, programKey{rows: 1, len: 1, target: 1})
		o.params = nn.NewParams(g, method, func(d nn.Decl) *Node {
			o.decls = append(o.decls, d)
			return Parameter(g, d.Name, shapes.Make(dtypes.Float32, d.Shape...))
		}, nil)
		build(o.params, in)
		return nil
	})
	slices.SortFunc(o.decls, func(a, b nn.Decl) int { return strings.Compare(a.Name, b.Name) })
	return o, err
}

// try returns panics of GoMLX, while it builds or runs a graph, as errors.
func try(fn func() error) (err error) {
	thrown := exceptions.Try(func() { err = fn() })
	switch thrown := thrown.(type) {
	case nil:
		return err
	case error:
		return oneLine{error: thrown}
	default:
		return errors.New(fmt.Sprint(thrown))
	}
}

// oneLine hides the stack trace that GoMLX prints with its errors.
type oneLine struct{ error }

func (e oneLine) Unwrap() error { return e.error }
