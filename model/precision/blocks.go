package precision

import (
	"math"

	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/internal/parallel"
)

// block is the number of consecutive values that share a scale in a quantized tensor. A tensor's last block is
// padded with zeros.
const block = 64

func blocksOf(n int) int { return (n + block - 1) / block }

// blockShapes returns the shapes of a tensor's codes [blocks, width], and of its scales [blocks, 1].
func blockShapes(dims []int, code dtypes.DType, width int) []shapes.Shape {
	n := blocksOf(shapes.Make(code, dims...).Size())
	return []shapes.Shape{shapes.Make(code, n, width), shapes.Make(dtypes.Float32, n, 1)}
}

// If no value in a block has a magnitude above minMagnitude, the whole block is quantized to zeros. This ensures that
// no dequantized value is denormal, so the results do not depend on whether a backend flushes denormals to zero.
const minMagnitude = 1e-30

// eachBlock calls the function do for each block of x, on all cores. It passes the block's index, its largest
// magnitude, and its values divided by that magnitude.
func eachBlock(x []float32, do func(b int, largest float32, normalized *[block]float32)) {
	parallel.Chunks(blocksOf(len(x)), chunk/block, func(from, to int) {
		var normalized [block]float32
		for b := from; b < to; b++ {
			n := copy(normalized[:], x[b*block:])
			clear(normalized[n:])

			largest := normalize(&normalized)
			do(b, largest, &normalized)
		}
	})
}

// normalize scales x to [-1, 1], and returns the largest magnitude that x had before.
func normalize(x *[block]float32) float32 {
	// With the sign bit cleared, the bit patterns of floats sort in the same order as their magnitudes.
	var top uint32
	for _, v := range x {
		top = max(top, math.Float32bits(v)&^(1<<31))
	}

	largest := math.Float32frombits(top)
	if largest <= minMagnitude {
		clear(x[:])
		return 0
	}

	inverse := 1 / largest
	for i := range block {
		x[i] *= inverse
	}
	return largest
}

// roundBlocks replaces each value of x with the result of expand, which receives the value normalized to [-1, 1]
// and the largest magnitude of its block.
func roundBlocks(x []float32, expand func(normalized, largest float32) float32) {
	eachBlock(x, func(b int, largest float32, normalized *[block]float32) {
		for i := range min(block, len(x)-b*block) {
			x[b*block+i] = expand(normalized[i], largest)
		}
	})
}

// fromBlocks removes the padding from x [blocks, block], and reshapes it to dims.
func fromBlocks(x *Node, dims []int) *Node {
	if n := shapes.Make(dtypes.Float32, dims...).Size(); n%block != 0 {
		x = Slice(Reshape(x, -1), AxisRange(0, n))
	}
	return StopGradient(Reshape(x, dims...))
}

// int8Format is block-wise absmax quantization (Dettmers et al., 2023, https://arxiv.org/abs/2305.14314, equation 1).
// A value is stored as a code from -127 to 127, and stands for code·absmax/127, where absmax is the largest
// magnitude in its block. Activations are not quantized, unlike in LLM.int8().
type int8Format struct{}

func (int8Format) Shapes(dims []int) []shapes.Shape { return blockShapes(dims, dtypes.Int8, block) }

func (int8Format) Encode(x []float32) []any {
	codes := make([]int8, blocksOf(len(x))*block)
	scales := make([]float32, blocksOf(len(x)))

	eachBlock(x, func(b int, largest float32, normalized *[block]float32) {
		scales[b] = largest / math.MaxInt8
		for i, v := range normalized {
			codes[b*block+i] = int8Code(v)
		}
	})
	return []any{codes, scales}
}

func int8Code(normalized float32) int8 {
	return int8(math.RoundToEven(float64(normalized) * math.MaxInt8))
}

func (int8Format) Decode(stored []*Node, dims []int) *Node {
	return fromBlocks(Mul(ConvertDType(stored[0], dtypes.Float32), stored[1]), dims)
}

func (int8Format) Round(x []float32) {
	roundBlocks(x, func(normalized, largest float32) float32 {
		return float32(int8Code(normalized)) * (largest / math.MaxInt8)
	})
}
