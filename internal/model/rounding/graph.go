package rounding

import (
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/allreduce"
	"carillon/nn"
)

// These graphs work on the bits of floats, and add only normal numbers. So they give the same integers on a device
// that flushes denormal numbers to zero, and a compiler finds no product to fuse with a sum.

// inBlocks returns a vector as [blocks, allreduce.Block], with zeros at the end.
func inBlocks(x *Node) *Node {
	n := x.Shape().Size()
	if missing := allreduce.Blocks(n)*allreduce.Block - n; missing > 0 {
		x = Concatenate([]*Node{x, Zeros(x.Graph(), shapes.Make(x.DType(), missing))}, 0)
	}
	return Reshape(x, -1, allreduce.Block)
}

// bitsOf returns the bits of x as a float32, in an int32.
func bitsOf(x *Node) *Node { return Bitcast(ConvertDType(x, dtypes.Float32), dtypes.Int32) }

// exponentOf returns the biased exponent field in such bits.
func exponentOf(bits *Node) *Node {
	return BitwiseAnd(BitwiseShiftRightLogical(bits, constant(bits, 23)), constant(bits, 255))
}

func constant(beside *Node, x int32) *Node { return Const(beside.Graph(), x) }

// exponents is allreduce.MaxExponents of x [blocks, Block]: uint8 [blocks].
func exponents(x *Node) *Node { return ConvertDType(ReduceMax(exponentOf(bitsOf(x)), 1), dtypes.Uint8) }

// integers is q.SumLanes of one lane x [blocks, Block], for exps uint8 [blocks, 1] and a random key uint32 [2]: int32.
func integers(q allreduce.Quantizer, x, exps, key *Node) *Node {
	bits := bitsOf(x)
	e := BroadcastToDims(ConvertDType(exps, dtypes.Int32), x.Shape().Dimensions...)
	k := Sub(constant(e, int32(q.Bits()-1+126)), e)
	isNormal := GreaterThan(exponentOf(bits), Max(Neg(k), constant(e, 0))) // both x and x * 2^k
	counts := LogicalAnd(isNormal, LogicalAnd(GreaterThan(e, constant(e, 0)), LessThan(e, constant(e, 255))))
	scaled := Bitcast(Where(counts, Add(bits, BitwiseShiftLeft(k, constant(e, 23))), ZerosLike(bits)), dtypes.Float32)
	switch q.Codec() {
	case allreduce.Q8:
		return floor(Add(scaled, uniform(key, x.Shape().Dim(0))))
	case allreduce.Q16:
		return floor(AddScalar(scaled, 0.5))
	}
	// The host adds 1/2 in float64, which TPUs lack. Comparing the fractional part gives the same result.
	roundsUp := GreaterOrEqual(Sub(scaled, Floor(scaled)), Const(x.Graph(), float32(0.5)))
	return Add(floor(scaled), ConvertDType(roundsUp, dtypes.Int32))
}

func floor(x *Node) *Node { return ConvertDType(Floor(x), dtypes.Int32) }

// uniform is rng.Key.Uniform for each index of [blocks, Block].
func uniform(key *Node, blocks int) *Node {
	g := key.Graph()
	shape := shapes.Make(dtypes.Uint32, blocks, allreduce.Block)
	word := func(x uint32) *Node { return Const(g, x) }
	block := Iota(g, shape, 0)
	low := Add(Mul(block, word(allreduce.Block)), Iota(g, shape, 1))
	high := Div(block, word(1<<32/allreduce.Block))
	top := Bitcast(BitwiseShiftRightLogical(nn.RandomBits(key, high, low), word(8)), dtypes.Int32)
	return MulScalar(ConvertDType(top, dtypes.Float32), 1.0/(1<<24)) // exact, so it may be fused with the sum
}
