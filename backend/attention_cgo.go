//go:build cgo && linux && (amd64 || arm64)

package backend

import (
	"slices"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	"github.com/gomlx/gomlx/core/graph"

	"carillon/backend/kernels"
)

// Attend implements nn.AttentionKernels.
func (ordered) Attend(q, k, v, visibility *graph.Node, window int) (y, statistics *graph.Node, err error) {
	s := attentionSizes(q, k, window)
	ofStatistics := shapes.Make(dtypes.Float32, s.Rows, s.Heads, 2, s.Queries)

	results, err := callKernel(kernels.Attention(s), []shapes.Shape{q.Shape(), ofStatistics}, q, k, v, visibility)
	return results[0], results[1], err
}

// AttendBackward implements nn.AttentionKernels.
func (ordered) AttendBackward(q, k, v, visibility, y, statistics, dy *graph.Node, window int) (dq, dk, dv *graph.Node, err error) {
	s := attentionSizes(q, k, window)
	ofKeys := shapes.Make(dtypes.Float32, s.Rows, s.Heads, s.Keys, s.Width)

	gradients := []shapes.Shape{q.Shape(), ofKeys, ofKeys}
	results, err := callKernel(kernels.AttentionGradient(s), gradients, q, k, v, visibility, y, statistics, dy)
	return results[0], results[1], results[2], err
}

func attentionSizes(q, k *graph.Node, window int) kernels.AttentionSizes {
	return kernels.AttentionSizes{
		Rows:     q.Shape().Dim(0),
		Heads:    q.Shape().Dim(1),
		KeyHeads: k.Shape().Dim(1),
		Queries:  q.Shape().Dim(2),
		Keys:     k.Shape().Dim(2),
		Width:    q.Shape().Dim(3),
		Window:   window,
	}
}

// callKernel returns new nodes for the results of a kernel. They have no gradient.
func callKernel(call kernels.Call, resultShapes []shapes.Shape, operands ...*graph.Node) ([]*graph.Node, error) {
	var zeros []*graph.Node
	for _, shape := range resultShapes {
		zeros = append(zeros, graph.Zeros(operands[0].Graph(), shape))
	}

	// The barrier only makes nodes that nothing else uses.
	results := graph.OptimizationBarriers(slices.Concat(zeros, operands)...)[:len(zeros)]
	err := replaceAll(valuesOf(results), call, valuesOf(operands)...)

	for i := range results {
		results[i] = graph.StopGradient(results[i])
	}
	return results, err
}

func valuesOf(nodes []*graph.Node) (values []compute.Value) {
	for _, node := range nodes {
		values = append(values, valueOf(node))
	}
	return values
}
