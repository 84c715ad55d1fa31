package fakegpu

import (
	"errors"
	"math"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"

	"carillon/internal/flash"
)

// function emulates a GPU's bfloat16 matmul and flash attention with float32 operations.
type function struct {
	compute.Function
	dividesInexactly bool
}

// Div implements compute.Function. With the fault dividesInexactly, it multiplies a float64 by a float32 reciprocal, like a GPU
// whose compiler has narrowed the division.
func (f function) Div(a, b compute.Value) (y compute.Value, err error) {
	if !f.dividesInexactly {
		return f.Function.Div(a, b)
	}

	defer catch(&err)
	if must(f.Shape(a)).DType != dtypes.Float64 {
		return f.Function.Div(a, b)
	}

	reciprocal := must(f.Function.Div(must(f.Constant([]float32{1})), f.toFloat32(b)))
	return f.Mul(a, must(f.ConvertDType(reciprocal, dtypes.Float64)))
}

// DotGeneral implements compute.Function. It widens bfloat16 operands to float32, in which their products are exact,
// to emulate a GPU's bfloat16 matmul with float32 accumulation.
func (f function) DotGeneral(
	a compute.Value, aSummed, aBatch []int, b compute.Value, bSummed, bBatch []int, config compute.DotGeneralConfig,
) (y compute.Value, err error) {
	shape, err := f.Shape(a)
	isBFloat16 := err == nil && shape.DType == dtypes.BFloat16
	if !isBFloat16 {
		return f.Function.DotGeneral(a, aSummed, aBatch, b, bSummed, bBatch, config)
	}

	defer catch(&err)
	y = must(f.Function.DotGeneral(f.toFloat32(a), aSummed, aBatch, f.toFloat32(b), bSummed, bBatch, compute.DotGeneralConfig{}))
	if config.OutputDType != dtypes.Float32 {
		y = f.toBFloat16(y)
	}
	return y, nil
}

// FusedScaledDotProductAttention implements compute.Function for bfloat16 [B, H, T, d] with a causal mask. Lengths and a window are
// optional.
func (f function) FusedScaledDotProductAttention(
	q, k, v compute.Value, layout compute.AttentionAxesLayout, c *compute.ScaledDotProductAttentionConfig,
) (y compute.Value, states []compute.Value, err error) {
	defer catch(&err)

	p := f.weights(q, k, layout, c)
	output := f.toBFloat16(f.matmul(p, 3, v, 2))

	// cuDNN also returns softmax statistics [B, H, T] for the backward pass. The fake backward pass recomputes the
	// softmax instead, so any tensor of that shape will do.
	state := must(f.ReduceMax(p, 3))
	return f.undefinedAfter(c.QuerySeqLen, output), []compute.Value{state}, nil
}

// FusedScaledDotProductAttentionVJP implements compute.Function (Dao et al., 2022, https://arxiv.org/abs/2205.14135,
// appendix B.2).
func (f function) FusedScaledDotProductAttentionVJP(
	q, k, v compute.Value, layout compute.AttentionAxesLayout, c *compute.ScaledDotProductAttentionConfig, y compute.Value,
	_ []compute.Value, dy compute.Value,
) (dq, dk, dv compute.Value, err error) {
	defer catch(&err)

	// cuDNN does not read beyond a row's length.
	y = f.fillAfter(c.QuerySeqLen, y, 0)
	dy = f.fillAfter(c.QuerySeqLen, dy, 0)

	p := f.weights(q, k, layout, c)
	rowSums := f.reduceRows(f.ReduceSum, must(f.Mul(f.toFloat32(dy), f.toFloat32(y))))
	dp := f.matmul(dy, 3, v, 3)
	centered := must(f.Sub(dp, rowSums))
	dScores := f.scaled(must(f.Mul(p, centered)), c.Scale)

	dq = f.toBFloat16(f.matmul(dScores, 3, k, 2))
	dk = f.toBFloat16(f.matmul(dScores, 2, q, 2))
	dv = f.toBFloat16(f.matmul(p, 2, dy, 2))
	return f.undefinedAfter(c.QuerySeqLen, dq), f.undefinedAfter(c.KeyValueSeqLen, dk), f.undefinedAfter(c.KeyValueSeqLen, dv), nil
}

// undefinedAfter returns x [B, H, T, d] with NaN beyond each row's length, where cuDNN may leave anything. lengths [B] may be nil.
func (f function) undefinedAfter(lengths, x compute.Value) compute.Value {
	return f.fillAfter(lengths, x, float32(math.NaN()))
}

func (f function) fillAfter(lengths, x compute.Value, value float32) compute.Value {
	if lengths == nil {
		return x
	}

	shape := must(f.Shape(x))
	at := must(f.Iota(shapes.Make(dtypes.Int32, shape.Dimensions...), 2))
	isToken := must(f.LessThan(at, must(f.Reshape(lengths, shape.Dim(0), 1, 1, 1))))
	return must(f.Where(isToken, x, must(f.ConvertDType(must(f.Constant([]float32{value})), shape.DType))))
}

// weights returns the attention weights [B, H, T, T].
func (f function) weights(
	q, k compute.Value, layout compute.AttentionAxesLayout, c *compute.ScaledDotProductAttentionConfig,
) compute.Value {
	window, c, err := flash.TakeWindow(f, c)
	if err != nil {
		panic(failure{error: err})
	}

	isPlainCausal := layout == compute.AttentionAxesLayoutBHSD && c.Causal && c.Mask == nil && c.Bias == nil
	if !isPlainCausal || !must(f.Shape(q)).Equal(must(f.Shape(k))) {
		panic(failure{error: errors.New("the fake GPU has only causal self-attention, with a key head for each query head")})
	}

	scores := f.scaled(f.matmul(q, 3, k, 3), c.Scale)
	square := shapes.Make(dtypes.Int32, must(f.Shape(scores)).Dimensions...)
	key := must(f.Iota(square, 3))
	query := must(f.Iota(square, 2))

	isHidden := must(f.GreaterThan(key, query))
	if window > 0 {
		isFar := must(f.GreaterOrEqual(must(f.Sub(query, key)), must(f.Constant([]int32{int32(window)}))))
		isHidden = must(f.LogicalOr(isHidden, isFar))
	}
	scores = must(f.Add(scores, f.scaled(f.toFloat32(isHidden), -1e9)))

	shifted := must(f.Sub(scores, f.reduceRows(f.ReduceMax, scores)))
	e := must(f.Exp(shifted))
	return must(f.Div(e, f.reduceRows(f.ReduceSum, e)))
}

// matmul rounds a and b to bfloat16, and contracts aAxis with bAxis. The first two axes, [B, H], are batch axes.
func (f function) matmul(a compute.Value, aAxis int, b compute.Value, bAxis int) compute.Value {
	batch := []int{0, 1}
	config := compute.DotGeneralConfig{OutputDType: dtypes.Float32}
	return must(f.DotGeneral(f.toBFloat16(a), []int{aAxis}, batch, f.toBFloat16(b), []int{bAxis}, batch, config))
}

// reduceRows reduces x [B, H, T, n] to [B, H, T, 1].
func (f function) reduceRows(reduce func(compute.Value, ...int) (compute.Value, error), x compute.Value) compute.Value {
	dims := must(f.Shape(x)).Dimensions
	return must(f.Reshape(must(reduce(x, 3)), dims[0], dims[1], dims[2], 1))
}

func (f function) scaled(x compute.Value, factor float64) compute.Value {
	return must(f.Mul(x, must(f.Constant([]float32{float32(factor)}))))
}

func (f function) toFloat32(x compute.Value) compute.Value {
	return must(f.ConvertDType(x, dtypes.Float32))
}

func (f function) toBFloat16(x compute.Value) compute.Value {
	return must(f.ConvertDType(x, dtypes.BFloat16))
}

// failure wraps the error with which must() panics, so that a deferred catch() can tell it from other panics.
type failure struct{ error }

func must[T any](x T, err error) T {
	if err != nil {
		panic(failure{error: err})
	}
	return x
}

func catch(err *error) {
	thrown := recover()
	if thrown == nil {
		return
	}

	f, ok := thrown.(failure)
	if !ok {
		panic(thrown)
	}
	*err = f.error
}
