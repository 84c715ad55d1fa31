package flash

import (
	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/internal/rawgraph"
)

// cuDNN has sliding windows, but GoMLX's fused attention has no option for one. So the window reaches the backend in place of the bias,
// as the list of the distances that it allows. A backend that does not call TakeWindow refuses that bias, and Attention then panics.

// windowKey is the key of a call's window in a graph's state.
type windowKey struct{ queries *Node }

// windowAsBias returns the bias that stands for the window of a call with the queries q, or nil if it hides no key.
func windowAsBias(q *Node, window int) *Node {
	if window == 0 || window >= q.Shape().Dim(2) {
		return nil
	}

	rawgraph.Of(q.Graph()).AttachState(windowKey{queries: q}, window)
	return Iota(q.Graph(), shapes.Make(dtypes.Int32, window), 0)
}

// TakeWindow returns the window of a call that a backend gets from Attention, or 0, and the call's other options.
func TakeWindow(f compute.Function, c *compute.ScaledDotProductAttentionConfig) (int, *compute.ScaledDotProductAttentionConfig, error) {
	if c.Bias == nil {
		return 0, c, nil
	}

	distances, err := f.Shape(c.Bias)
	if err != nil || distances.DType != dtypes.Int32 {
		return 0, c, err
	}

	rest := *c
	rest.Bias = nil
	return distances.Size(), &rest, nil
}

// Scores returns about how many scores each head computes in a node of flash attention, or of its gradient.
func Scores(call *Node) float64 {
	q := call.Inputs()[0]
	length := float64(q.Shape().Dim(2))

	hidden := 0.0 // the side of the triangle that lies before the window
	if window, ok := rawgraph.Of(q.Graph()).State(windowKey{queries: q}).(int); ok {
		hidden = length - float64(window)
	}
	return (length - hidden) * (length + hidden) / 2
}
