package devicequant

import (
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/allreduce"
	"carillon/nn"
)

// These graphs scale floats by changing their exponent bits, and never add denormals. They therefore give the host's
// integers even on a device that flushes denormals to zero, or with a compiler that fuses multiply-adds.

// inBlocks pads a vector with zeros, and reshapes it to [blocks, allreduce.Block].
func inBlocks(x *Node) *Node {
	n := x.Shape().Size()
	if missing := allreduce.Blocks(n)*allreduce.Block - n; missing > 0 {
		x = Concatenate([]*Node{x, Zeros(x.Graph(), shapes.Make(x.DType(), missing))}, 0)
	}
	return Reshape(x, -1, allreduce.Block)
}

// bitsOf converts x to float32, and returns the bits as int32.
func bitsOf(x *Node) *Node { return Bitcast(ConvertDType(x, dtypes.Float32), dtypes.Int32) }

// exponentOf extracts the biased exponent from the bits of a float32.
func exponentOf(bits *Node) *Node {
	return BitwiseAnd(BitwiseShiftRightLogical(bits, constant(bits, 23)), constant(bits, 255))
}

func constant(beside *Node, x int32) *Node { return Const(beside.Graph(), x) }

// exponents returns the largest exponent in each block of x [blocks, Block], as uint8 [blocks]. It mirrors
// allreduce.MaxExponents.
func exponents(x *Node) *Node { return ConvertDType(ReduceMax(exponentOf(bitsOf(x)), 1), dtypes.Uint8) }

// integers quantizes one lane x [blocks, Block] to int32, exactly as q.SumLanes does. exps holds the shared
// exponents, uint8 [blocks, 1], and key is the lane's random key, uint32 [2].
func integers(q allreduce.Quantizer, x, exps, key *Node) *Node {
	bits := bitsOf(x)
	e := BroadcastToDims(ConvertDType(exps, dtypes.Int32), x.Shape().Dimensions...)
	k := Sub(constant(e, int32(q.Bits()-1+126)), e)

	// Each value is scaled by 2^k. It becomes zero if it is denormal before or after that. A whole block becomes zero
	// if its shared exponent is 0 (only zeros and denormals) or 255 (an infinity or NaN).
	isNormal := GreaterThan(exponentOf(bits), Max(Neg(k), constant(e, 0)))
	hasScale := LogicalAnd(GreaterThan(e, constant(e, 0)), LessThan(e, constant(e, 255)))
	isKept := LogicalAnd(isNormal, hasScale)

	// Multiply by 2^k by adding k to the exponent.
	scaledBits := Add(bits, BitwiseShiftLeft(k, constant(e, 23)))
	scaled := Bitcast(Where(isKept, scaledBits, ZerosLike(bits)), dtypes.Float32)

	switch q.Codec() {
	case allreduce.Q8:
		return floor(Add(scaled, uniform(key, x.Shape().Dim(0))))
	case allreduce.Q16:
		return floor(AddScalar(scaled, 0.5))
	case allreduce.Q32: // The code below handles it.
	}

	// The host computes floor(scaled + 0.5) in float64, which TPUs lack. Comparing the fractional part is equivalent.
	roundsUp := GreaterOrEqual(Sub(scaled, Floor(scaled)), Const(x.Graph(), float32(0.5)))
	return Add(floor(scaled), ConvertDType(roundsUp, dtypes.Int32))
}

func floor(x *Node) *Node { return ConvertDType(Floor(x), dtypes.Int32) }

// uniform returns random numbers [blocks, Block] that equal rng.Key.Uniform at each flat index.
func uniform(key *Node, blocks int) *Node {
	g := key.Graph()
	shape := shapes.Make(dtypes.Uint32, blocks, allreduce.Block)
	word := func(x uint32) *Node { return Const(g, x) }

	// high and low are the halves of the 64-bit flat index.
	block := Iota(g, shape, 0)
	low := Add(Mul(block, word(allreduce.Block)), Iota(g, shape, 1))
	high := Div(block, word(1<<32/allreduce.Block))

	top := Bitcast(BitwiseShiftRightLogical(nn.RandomBits(key, high, low), word(8)), dtypes.Int32)

	// This multiplication is exact, so fusing it with the caller's addition changes nothing.
	return MulScalar(ConvertDType(top, dtypes.Float32), 1.0/(1<<24))
}
