// Package strictmath provides elementary functions, such as Exp and Log, that give bit-identical results on every
// processor. Reproducible training depends on that.
//
// Package math does not promise that: it has different assembly for each architecture, and on arm64 and with
// GOAMD64=v3 the compiler fuses x*y + z into one instruction, which rounds once instead of twice. Here every product is
// either inside math.FMA, which IEEE 754 defines exactly, or inside an explicit conversion such as float64(x*y), which
// forbids fusing (https://go.dev/ref/spec#Floating_point_operators).
//
// The functions reduce their argument as in Cody and Waite (1980), and sum a Taylor series. Results are within a few units in
// the last place of the true value. Special cases are those of package math.
package strictmath

import "math"

// Argument reduction needs ln 2 and π/2 with more precision than one float64 has. Each is therefore split into
// the nearest float64 and the remainder.
const (
	ln2        = 0x1.62e42fefa39efp-1
	ln2Rest    = math.Ln2 - ln2
	halfPi     = 0x1.921fb54442d18p+0
	halfPiRest = math.Pi/2 - halfPi
)

// reduce returns k and r such that x = k·(hi+lo) + r and |r| ≤ hi/2. hi+lo is one of the split constants above.
func reduce(x, hi, lo float64) (k int, r float64) {
	n := math.Round(x / hi)
	return int(n), math.FMA(-n, lo, math.FMA(-n, hi, x))
}

// inverseFactorials holds 1/n!.
var inverseFactorials = func() (all [20]float64) {
	factorial := 1.0
	for n := range all {
		all[n] = 1 / factorial
		factorial *= float64(n + 1)
	}
	return all
}()

// series returns the sum of xᵏ/(first+k·stride)! for k from 0 to terms-1, by Horner's rule.
func series(x float64, first, stride, terms int) (sum float64) {
	for k := terms - 1; k >= 0; k-- {
		sum = math.FMA(sum, x, inverseFactorials[first+k*stride])
	}
	return sum
}

// Exp returns eˣ.
func Exp(x float64) float64 {
	if math.IsNaN(x) {
		return x
	}

	// Beyond ±800, the result is 0 or +Inf anyway.
	k, r := reduce(min(max(x, -800), 800), ln2, ln2Rest)
	return math.Ldexp(series(r, 0, 1, 14), k)
}

// Log returns the natural logarithm of x.
func Log(x float64) float64 {
	switch {
	case x == 0:
		return math.Inf(-1)
	case x < 0:
		return math.NaN()
	case math.IsNaN(x) || math.IsInf(x, 1):
		return x
	}

	m, k := math.Frexp(x)
	if m < math.Sqrt2/2 {
		m = math.Ldexp(m, 1)
		k--
	}

	// Now x = m·2ᵏ with m near 1, so log x = k·ln 2 + log m. With s = (m-1)/(m+1), log m = 2·artanh s, whose series is
	// 2·(s + s³/3 + s⁵/5 + ...).
	s := (m - 1) / (m + 1)
	sum := 0.0
	for n := 23.0; n > 0; n -= 2 {
		sum = math.FMA(sum, float64(s*s), 2/n)
	}

	return math.FMA(float64(k), ln2, math.FMA(float64(k), ln2Rest, float64(s*sum)))
}

// Pow returns xʸ. The error grows with |log x|, and with a large |y|.
func Pow(x, y float64) float64 {
	whole, fraction := math.Modf(y)

	// In these cases math.Pow is reproducible, because it only multiplies, takes a square root or returns a special value.
	simpleExponent := fraction == 0 || math.Abs(y) == 0.5
	specialCase := !(x > 0) || x == 1 || math.IsInf(x, 0) || math.IsInf(y, 0)
	if simpleExponent || specialCase {
		return math.Pow(x, y)
	}

	return float64(math.Pow(x, whole) * Exp(float64(fraction*Log(x))))
}

// Tanh returns the hyperbolic tangent of x.
func Tanh(x float64) float64 {
	if math.Abs(x) >= 0.25 {
		return math.Copysign(1-2/(Exp(float64(2*math.Abs(x)))+1), x)
	}

	// Near 0, the formula above subtracts two nearly equal numbers, which loses digits. Compute sinh x / cosh x from
	// their series instead.
	square := float64(x * x)
	return float64(x*series(square, 1, 2, 8)) / series(square, 0, 2, 8)
}

// Sincos returns the sine and the cosine of x, in radians. It is accurate for |x| < 1e9, and returns NaN beyond 1e15.
func Sincos(x float64) (sin, cos float64) {
	if !(math.Abs(x) <= 1e15) {
		return math.NaN(), math.NaN()
	}

	k, r := reduce(x, halfPi, halfPiRest)
	square := float64(-r * r)
	sin = float64(r * series(square, 1, 2, 10))
	cos = series(square, 0, 2, 10)

	// These are the sine and cosine of r, and x = r + k·π/2. Each iteration adds π/2 to the angle.
	for range k & 3 {
		sin, cos = cos, -sin
	}
	return sin, cos
}

// Cos returns the cosine of x. Its range and accuracy are those of Sincos.
func Cos(x float64) float64 {
	_, cos := Sincos(x)
	return cos
}
