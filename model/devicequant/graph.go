package devicequant

import (
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/allreduce"
	"carillon/nn"
)

// The graphs in this file must give exactly the same integers as the quantizer on the host, although a device may flush
// denormals to zero, and its compiler may fuse multiply-adds. To be immune to both, they scale floats by changing the
// exponent bits instead of multiplying, and never add denormals.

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

// integers quantizes one lane's gradient x [blocks, Block] to int32, exactly as q.SumLanes does on the host. exps holds
// each block's largest exponent over all lanes, uint8 [blocks, 1]. key, uint32 [2], seeds the stochastic rounding.
func integers(q allreduce.Quantizer, x, exps, key *Node) *Node {
	bits := bitsOf(x)
	e := BroadcastToDims(ConvertDType(exps, dtypes.Int32), x.Shape().Dimensions...)
	k := Sub(constant(e, int32(q.Bits()-1+126)), e)

	// Each value is multiplied by 2^k, which brings its block's largest magnitude below 2^(q.Bits()-1). A value becomes
	// zero if it is denormal before or after that. A whole block becomes zero if its shared exponent is 0 (only zeros
	// and denormals) or 255 (an infinity or NaN).
	isNormal := GreaterThan(exponentOf(bits), Max(Neg(k), constant(e, 0)))
	hasScale := LogicalAnd(GreaterThan(e, constant(e, 0)), LessThan(e, constant(e, 255)))
	isKept := LogicalAnd(isNormal, hasScale)

	// Multiply by 2^k by adding k to the exponent.
	scaledBits := Add(bits, BitwiseShiftLeft(k, constant(e, 23)))
	scaled := Bitcast(Where(isKept, scaledBits, ZerosLike(bits)), dtypes.Float32)

	switch q.Codec() {
	case allreduce.Q8, allreduce.Q10, allreduce.Q12:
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

// uniform returns random numbers in [0, 1), with the shape [blocks, Block]. Element i of the flattened result equals
// what rng.Key.Uniform(i) gives on the host.
func uniform(key *Node, blocks int) *Node {
	g := key.Graph()
	shape := shapes.Make(dtypes.Uint32, blocks, allreduce.Block)
	word := func(x uint32) *Node { return Const(g, x) }

	// high and low are the halves of the 64-bit flat index.
	block := Iota(g, shape, 0)
	low := Add(Mul(block, word(allreduce.Block)), Iota(g, shape, 1))
	high := Div(block, word(1<<32/allreduce.Block))

	top := Bitcast(BitwiseShiftRightLogical(nn.RandomBits(key, high, low), word(8)), dtypes.Int32)

	// Scale the 24 random bits to [0, 1). The compiler may fuse this multiplication with the caller's addition. That
	// cannot change the result, because multiplying by a power of two needs no rounding.
	return MulScalar(ConvertDType(top, dtypes.Float32), 1.0/(1<<24))
}
