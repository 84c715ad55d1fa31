package backend

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	"github.com/gomlx/gomlx/core/autodiff"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/internal/flash"
)

// These are the dimensions for the test of flash attention, which uses grouped-query attention. cuDNN works on tiles
// of the sequence, and the sums across tiles are where results could differ between runs. The length therefore
// spans several tiles, and ends in a partial one. So does the sliding window.
const (
	flashRows    = 2
	flashLen     = 520
	flashHeads   = 4
	flashKVHeads = 2
	narrowHead   = 64
	flashWindow  = 200
)

// workingKernels returns those of the kernels that pass their test, and the error of another one. Usually one process tests them all.
// If it fails, each gets its own, because a kernel that a job does not need must not take the others from it, even by a crash.
func (p probeProcess) workingKernels(ctx context.Context, kernels flash.Kernels) (passed flash.Kernels, failure error) {
	test := func(k flash.Kernels) error {
		only := p
		only.command = append(slices.Clone(p.command), "--flash-kernels", strconv.Itoa(int(k)))
		_, err := only.result(ctx)
		return err
	}

	if failure = test(kernels); failure == nil {
		return kernels, nil
	}

	var errs []error
	for _, k := range kernels.List() {
		if err := test(k); err != nil {
			errs = append(errs, err)
		} else {
			passed |= k
		}
	}

	// A failure that does not repeat may have been one of other bits, so nothing can be trusted then.
	if errs == nil {
		return 0, failure
	}
	return passed, errs[0]
}

// testFlashAttention tests kernels of flash attention and their gradients on all devices. They must give the same bits in every run, and
// be close to the results of plain attention in float32.
func (b *Backend) testFlashAttention(kernels flash.Kernels) error {
	for _, device := range b.Devices() {
		for _, k := range kernels.List() {
			fused, plain, err := runAttentions(device.Compute(), k)
			if err != nil {
				return err
			}
			if _, err := compareOutputs(fused, plain[0]); err != nil {
				return err
			}
		}
	}
	return nil
}

func runAttentions(b compute.Backend, kernel flash.Kernels) (fused, plain [][]probeOutput, err error) {
	width := narrowHead
	if !flash.Usual.Has(kernel) {
		width = flash.WideWidth
	}

	o := flash.Options{Scale: 2 / math.Sqrt(float64(width))}
	if kernel == flash.KernelFor(width, flashWindow) {
		o.Window = flashWindow
	}

	inputs := func() []any { return flashInputs(width) }
	if plain, err = runGraph(b, 1, withGradients(plainAttention, o), inputs, flashOutputs); err != nil {
		return nil, nil, err
	}
	fused, err = runGraph(b, probeRuns, withGradients(flashAttention, o), inputs, flashOutputs)
	return fused, plain, err
}

// flashLengths are the tokens in each row, as for the slots of a lane. The second ends within a tile.
var flashLengths = []int32{flashLen, 301}

// onlyTokens returns x [B, H, T, hd] with zeros after each row's tokens. cuDNN may leave anything there.
func onlyTokens(x *Node) *Node {
	at := Iota(x.Graph(), shapes.Make(dtypes.Int32, x.Shape().Dimensions...), 2)
	return Where(LessThan(at, Reshape(Const(x.Graph(), flashLengths), flashRows, 1, 1, 1)), x, ZerosLike(x))
}

func flashAttention(q, k, v *Node, o flash.Options) *Node {
	return flash.Attention(q, k, v, Const(q.Graph(), flashLengths), o)
}

func plainAttention(q, k, v *Node, o flash.Options) *Node {
	scores := MulScalar(Einsum("bhtd,bhsd->bhts", q, flash.RepeatHeads(k, flashHeads)), o.Scale)
	square := shapes.Make(dtypes.Int32, scores.Shape().Dimensions...)
	distances := Sub(Iota(q.Graph(), square, 2), Iota(q.Graph(), square, 3))
	window := Const(q.Graph(), int32(cmp.Or(o.Window, flashLen)))

	visible := LogicalAnd(GreaterOrEqual(distances, ZerosLike(distances)), LessThan(distances, window))
	return Einsum("bhts,bhsd->bhtd", MaskedSoftmax(scores, visible, -1), flash.RepeatHeads(v, flashHeads))
}

// withGradients returns a graph function that computes y = attention(q, k, v), followed by the gradients of
// sum(y*dy) with respect to q, k and v.
func withGradients(attention func(q, k, v *Node, o flash.Options) *Node, o flash.Options) func(q, k, v, dy *Node) []*Node {
	return func(q, k, v, dy *Node) []*Node {
		width := q.Shape().Dim(1)
		heads := func(x *Node) *Node { return onlyTokens(Reshape(x, flashRows, -1, flashLen, width)) }

		y := onlyTokens(attention(heads(q), heads(k), heads(v), o))
		return append([]*Node{y}, autodiff.Gradient(ReduceAllSum(Mul(y, heads(dy))), q, k, v)...)
	}
}

func flashInputs(width int) []any {
	const (
		queries = flashRows * flashHeads * flashLen
		keys    = flashRows * flashKVHeads * flashLen
	)
	return []any{
		ramp(queries, width, 1),   // q
		ramp(keys, width, 0.8),    // k
		ramp(keys, width, 2),      // v
		ramp(queries, width, 0.5), // dy
	}
}

func flashOutputs() []probeOutput {
	const tolerance = 3e-2 // bfloat16 has only 8 significant bits.
	return []probeOutput{
		{name: "the attention's output", tolerance: tolerance},
		{name: "the gradient of the queries", tolerance: tolerance},
		{name: "the gradient of the keys", tolerance: tolerance},
		{name: "the gradient of the values", tolerance: tolerance},
	}
}
