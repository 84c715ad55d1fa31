package precision

import (
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"
)

// nf4Format is QLoRA's NormalFloat4, without double quantization (Dettmers et al., 2023,
// https://arxiv.org/abs/2305.14314, section 3). A value is stored as a 4-bit code, and stands for nf4Levels[code]
// times the largest magnitude in its block. Byte i of a block holds code i in its low four bits, and code i+32 in
// its high four bits.
type nf4Format struct{}

// nf4Levels are quantiles of the normal distribution, from appendix E of the QLoRA paper.
var nf4Levels = [16]float32{
	-1, -0.6961928009986877, -0.5250730514526367, -0.39491748809814453,
	-0.28444138169288635, -0.18477343022823334, -0.09105003625154495, 0,
	0.07958029955625534, 0.16093020141124725, 0.24611230194568634, 0.33791524171829224,
	0.44070982933044434, 0.5626170039176941, 0.7229568362236023, 1,
}

const halfBlock = block / 2

func (nf4Format) Shapes(dims []int) []shapes.Shape { return blockShapes(dims, dtypes.Uint8, halfBlock) }

func (nf4Format) Encode(x []float32) []any {
	codes := make([]uint8, blocksOf(len(x))*halfBlock)
	scales := make([]float32, blocksOf(len(x)))

	eachBlock(x, func(b int, largest float32, normalized *[block]float32) {
		scales[b] = largest
		for i := range halfBlock {
			codes[b*halfBlock+i] = nf4Code(normalized[i]) | nf4Code(normalized[halfBlock+i])<<4
		}
	})
	return []any{codes, scales}
}

// nf4Code returns the index of the nearest level, by binary search. A tie goes to the lower level.
func nf4Code(normalized float32) (code uint8) {
	for step := uint8(8); step > 0; step /= 2 {
		// The modulo never wraps. It only lets the compiler drop the bounds checks.
		lower := nf4Levels[(code+step-1)%16]
		upper := nf4Levels[(code+step)%16]

		var advance uint8
		if 2*normalized > lower+upper {
			advance = step
		}
		code += advance
	}
	return code
}

func (nf4Format) Decode(stored []*Node, dims []int) *Node {
	// Unpack the two codes of each byte: duplicate a block's bytes, and shift the second copy right by 4 bits. No mask
	// is needed, because choose looks only at the low 4 bits.
	bytes := ConvertDType(stored[0], dtypes.Int32)
	halves := shapes.Make(dtypes.Int32, bytes.Shape().Dim(0), 2, halfBlock)
	shift := MulScalar(Iota(bytes.Graph(), halves, 1), int32(4))
	codes := BitwiseShiftRightLogical(BroadcastToShape(ExpandDims(bytes, 1), halves), shift)
	blocks := Mul(Reshape(choose(codes, nf4Levels[:]), -1, block), stored[1])

	if cpu, ok := blocks.Graph().Backend().(hasKernel); ok {
		if err := cpu.UseExpansionKernel(blocks, stored[0], stored[1], Const(blocks.Graph(), nf4Levels[:])); err != nil {
			panic(err)
		}
	}
	return fromBlocks(blocks, dims)
}

// hasKernel is implemented by a backend with a faster dequantization kernel that gives the same values.
type hasKernel interface {
	UseExpansionKernel(y, codes, scales, levels *Node) error
}

// choose returns levels[code % len(levels)] for each code. It uses a binary tree of Where operations, one layer for
// each bit, because a Gather is slow on a TPU.
func choose(codes *Node, levels []float32) *Node {
	if len(levels) == 1 {
		return BroadcastToDims(Const(codes.Graph(), levels[0]), codes.Shape().Dimensions...)
	}

	half := len(levels) / 2
	isLow := Equal(BitwiseAnd(codes, Const(codes.Graph(), int32(half))), Const(codes.Graph(), int32(0)))
	return Where(isLow, choose(codes, levels[:half]), choose(codes, levels[half:]))
}

func (nf4Format) Round(x []float32) {
	roundBlocks(x, func(normalized, largest float32) float32 { return nf4Levels[nf4Code(normalized)] * largest })
}
