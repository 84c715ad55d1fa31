package devicestate

import (
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/allreduce"
	"carillon/nn"
	"carillon/train/optim"
)

// The graphs in this file give the bits of packages allreduce and optim, whether or not the device flushes denormals. Vectors have
// the shape [blocks, allreduce.Block].

// exactMath computes correctly rounded float32 quotients and square roots. XLA's own are approximate on a GPU (div.full and
// sqrt.approx in PTX). In float64 they are correctly rounded, and rounding them again to float32 does no harm, because
// 53 >= 2·24+2 (Figueroa, 1995, https://doi.org/10.1145/221332.221334).
type exactMath struct {
	// one is a float64 input of the program with the value 1. Multiplying by it keeps the compiler from narrowing an operation to
	// float32, and from dropping the rounding between two of them.
	one *Node
}

func (e exactMath) widen(x *Node) *Node {
	return Mul(ConvertDType(Mul(x, toFloat(e.one)), dtypes.Float64), e.one)
}

// div returns a / b. b may be float32 or float64.
func (e exactMath) div(a, b *Node) *Node {
	return toFloat(Div(e.widen(a), ConvertDType(b, dtypes.Float64)))
}

func (e exactMath) sqrt(x *Node) *Node { return toFloat(Sqrt(e.widen(x))) }

// flush sets the values to zero whose magnitude is below optim.Tiny.
func flush(x *Node) *Node {
	return Where(LessThan(Abs(x), Const(x.Graph(), float32(optim.Tiny))), ZerosLike(x), x)
}

// requantize mirrors allreduce.Quantizer.Requantize for a stochastic codec. exps is uint8 [blocks, 1], key is the uint32 [2] of an
// rng.Key, and position says where the sum begins in its bucket.
func requantize(q allreduce.Quantizer, sum, exps, key, position *Node) (newSum, newExps *Node) {
	values := toInt(sum)
	e := toInt(exps)
	hasScale := LogicalAnd(GreaterThan(e, integer(e, 0)), LessThan(e, integer(e, notFinite)))

	width := Sub(integer(e, 32), Clz(InsertAxes(ReduceMax(Abs(values), 1), -1)))
	shift := Where(hasScale, Max(Sub(width, integer(e, q.Bits()-1)), integer(e, 0)), ZerosLike(e))

	mask := Sub(BitwiseShiftLeft(OnesLike(shift), shift), integer(e, 1))
	noise := BitwiseAnd(Bitcast(randomBits(values, key, position), dtypes.Int32), broadcast(mask, values))
	values = BitwiseShiftRightArithmetic(Add(values, noise), broadcast(shift, values))

	isZero := LogicalAnd(hasScale, Equal(width, integer(e, 0)))
	e = Where(isZero, ZerosLike(e), Min(Add(e, shift), integer(e, notFinite)))
	return ConvertDType(values, sum.DType()), ConvertDType(e, dtypes.Uint8)
}

// notFinite is the exponent of infinities and NaNs.
const notFinite = 255

// randomBits returns key.Uint32(first + i) for each element i of x. position encodes first, which is the start of a block.
func randomBits(x, key, position *Node) *Node {
	g := x.Graph()
	shape := shapes.Make(dtypes.Uint32, x.Shape().Dimensions...)

	block := Add(Iota(g, shape, 0), element(position, 0))
	low := Add(Mul(block, Const(g, uint32(allreduce.Block))), Iota(g, shape, 1))
	high := Div(block, Const(g, uint32(1<<32/allreduce.Block)))
	return nn.RandomBits(key, high, low)
}

// dequantize mirrors allreduce.Quantizer.Dequantize. It scales by adding to the exponents' bits. A value that is not finite becomes
// infinite.
func dequantize(q allreduce.Quantizer, sum, exps *Node) *Node {
	bits := Bitcast(toFloat(sum), dtypes.Int32)
	e := broadcast(toInt(exps), sum)
	k := Sub(e, integer(e, 126+q.Bits()-1))
	newExponent := Add(BitwiseAnd(BitwiseShiftRightLogical(bits, integer(e, 23)), integer(e, 255)), k)

	isNotZero := LogicalAnd(NotEqual(bits, integer(e, 0)), GreaterThan(e, integer(e, 0)))
	isNormal := LogicalAnd(isNotZero, GreaterThan(newExponent, integer(e, 0)))
	bits = Where(isNormal, Add(bits, BitwiseShiftLeft(k, integer(e, 23))), ZerosLike(bits))

	isInfinite := LogicalOr(Equal(e, integer(e, notFinite)), GreaterOrEqual(newExponent, integer(e, notFinite)))
	return Bitcast(Where(isInfinite, broadcast(integer(e, notFinite<<23), e), bits), dtypes.Float32)
}

// orderedSquares mirrors optim.Mean: it returns the sum of each block's squares, float64 [blocks, 1], added from left to right.
func orderedSquares(mean *Node) (total *Node) {
	for _, column := range Split(OptimizationBarrier(mean), 1, allreduce.Block) {
		x := ConvertDType(column, dtypes.Float64)
		if total == nil {
			total = Mul(x, x)
		} else {
			total = Add(total, Mul(x, x))
		}
	}
	return total
}

// indices returns the index of each element of x, as uint32.
func indices(x *Node) *Node {
	g := x.Graph()
	shape := shapes.Make(dtypes.Uint32, x.Shape().Dimensions...)
	return Add(Mul(Iota(g, shape, 0), Const(g, uint32(allreduce.Block))), Iota(g, shape, 1))
}

// padded appends blocks of zeros to x, up to the given number.
func padded(x *Node, blocks int) *Node {
	if missing := blocks - x.Shape().Dim(0); missing > 0 {
		return Concatenate([]*Node{x, zeros(x, x.DType(), missing)}, 0)
	}
	return x
}

func zeros(beside *Node, dtype dtypes.DType, blocks int) *Node {
	return Zeros(beside.Graph(), shapes.Make(dtype, blocks, allreduce.Block))
}

func integer(beside *Node, x int) *Node { return Const(beside.Graph(), int32(x)) }
func element(x *Node, i int) *Node      { return Reshape(Slice(x, AxisElem(i))) }
func broadcast(x, like *Node) *Node     { return BroadcastToDims(x, like.Shape().Dimensions...) }
func toInt(x *Node) *Node               { return ConvertDType(x, dtypes.Int32) }
func toFloat(x *Node) *Node             { return ConvertDType(x, dtypes.Float32) }
