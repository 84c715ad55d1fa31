package nn

import (
	"math"

	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"
)

// softmaxExp returns eˣ for float32 x up to 87, and 0 below -89. Its relative error is under 3e-7·(1+|x|), so it suits a softmax,
// whose large terms have an x near 0.
//
// It exists for speed: XLA's own Exp is a chain of about 25 dependent operations, and this one is half as long.
func softmaxExp(x *Node) *Node {
	const (
		exponentBias = 127
		mantissaBits = 23
	)

	// eˣ is 2ⁿ·2ᶠ, for an integer n and an f in [0, 1).
	lowest := Scalar(x.Graph(), dtypes.Float32, -exponentBias-1)
	exponent := MulScalar(x, math.Log2E)
	exponent = Where(LessThan(exponent, lowest), lowest, exponent)
	n := Floor(exponent)
	f := Sub(exponent, n)

	// Build the float32 2⁻ⁿ by writing its exponent bits. The lowest n gives infinity, so that the result is 0.
	bits := ConvertDType(MulScalar(AddScalar(n, -exponentBias), -(1<<mantissaBits)), dtypes.Int32)

	// Approximate 2ᶠ by its minimax polynomial of degree 5. Estrin's scheme evaluates the two halves independently.
	linear := func(a, b float64) *Node { return AddScalar(MulScalar(f, b), a) }
	square := Square(f)
	low := Add(linear(1, 0.6931513), Mul(square, linear(0.24016444, 0.055799946)))
	high := Mul(Square(square), linear(0.009016981, 0.001867153))

	// Divide by 2⁻ⁿ instead of multiplying by 2ⁿ. XLA computes a division once, but would repeat a multiplication
	// for each consumer of the result.
	return Div(Add(low, high), Bitcast(bits, dtypes.Float32))
}
