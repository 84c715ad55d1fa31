package backend

import (
	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/internal/flash"
)

// The test of flash attention has grouped keys, and a length that is several of cuDNN's tiles but no multiple of one.
// The tiles' sums are where bits could differ between runs.
const (
	flashRows, flashLen      = 2, 520
	flashHeads, flashKVHeads = 4, 2
	flashWidth               = 64
)

// tryFlashAttention returns an error unless flash attention and its gradient give the same bits in each run, and are
// near those of plain attention in float32.
func tryFlashAttention(b compute.Backend) error {
	fused, plain, err := runAttentions(b)
	if err == nil {
		_, err = compareOutputs(fused, plain[0])
	}
	return err
}

func runAttentions(b compute.Backend) (fused, plain [][]trialOutput, err error) {
	if plain, err = runGraph(b, 1, withGradients(plainAttention), flashInputs, flashOutputs); err != nil {
		return nil, nil, err
	}
	fused, err = runGraph(b, trialRuns, withGradients(flash.Attention), flashInputs, flashOutputs)
	return fused, plain, err
}

func plainAttention(q, k, v *Node, scale float64) *Node {
	scores := MulScalar(Einsum("bhtd,bhsd->bhts", q, flash.RepeatHeads(k, flashHeads)), scale)
	square := shapes.Make(dtypes.Int32, scores.Shape().Dimensions...)
	seen := LessOrEqual(Iota(q.Graph(), square, 3), Iota(q.Graph(), square, 2))
	return Einsum("bhts,bhsd->bhtd", MaskedSoftmax(scores, seen, -1), flash.RepeatHeads(v, flashHeads))
}

// withGradients returns the graph of an attention's output, and its gradients for an output gradient dy.
func withGradients(attention func(q, k, v *Node, scale float64) *Node) func(q, k, v, dy *Node) []*Node {
	return func(q, k, v, dy *Node) []*Node {
		heads := func(x *Node) *Node { return Reshape(x, flashRows, -1, flashLen, flashWidth) }
		y := attention(heads(q), heads(k), heads(v), 0.25)
		return append([]*Node{y}, Gradient(ReduceAllSum(Mul(y, heads(dy))), q, k, v)...)
	}
}

func flashInputs() []any {
	const queries, keys = flashRows * flashHeads * flashLen, flashRows * flashKVHeads * flashLen
	return []any{ramp(queries, flashWidth, 1), ramp(keys, flashWidth, 0.8), ramp(keys, flashWidth, 2), ramp(queries, flashWidth, 0.5)}
}

func flashOutputs() []trialOutput {
	const half = 3e-2 // bfloat16 has 8 bits
	return []trialOutput{
		{name: "the attention's output", tolerance: half},
		{name: "the gradient of the queries", tolerance: half},
		{name: "the gradient of the keys", tolerance: half},
		{name: "the gradient of the values", tolerance: half},
	}
}
