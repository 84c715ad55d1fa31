package allreduce

import (
	"fmt"
	"math"
	"math/bits"

	"carillon/internal/errcode"
	"carillon/job/rng"
)

// ErrNotFinite says that a gradient has a NaN, an infinity, or a value that is too large
// for a float32. All ranks get this error at the same step, before the update.
var ErrNotFinite = errcode.New(errcode.NotFinite, "gradient is not finite")

// Codec names a way to quantize gradients. Different codecs give different trained weights.
type Codec string

// These codecs are the values of a recipe's `compression` key.
const (
	Q8  Codec = "q8"  // 8 bits, stochastic rounding; the sum of the lanes is rounded to 8 bits again
	Q10 Codec = "q10" // the same with 10 bits
	Q12 Codec = "q12" // the same with 12 bits
	Q16 Codec = "q16" // 16 bits, rounded to nearest
	Q32 Codec = "q32" // 31 - ceil(log2 lanes) bits, so that the sum fits an int32; rounded to nearest
)

// maxLanes is the largest number of lanes whose sum fits an int32 in every codec.
const maxLanes = 4096

// Quantizer converts the lanes' gradients to integers, and their sum back to floats. Each block of 256 values is
// scaled by a power of two, whose exponent is the same for all lanes, so that their integers can be added.
// A Quantizer has no state. Its methods may run concurrently on different memory.
type Quantizer struct {
	codec Codec
	bits  int // called b in the formulas; the integers of a lane are in [-2^(b-1), 2^(b-1)]
	carry int // extra bits that the sum of all lanes needs: ceil(log2 lanes)
}

// NewQuantizer returns the quantizer of a codec for a job with the given number of lanes.
func NewQuantizer(c Codec, lanes int) (Quantizer, error) {
	if lanes < 1 || lanes > maxLanes {
		return Quantizer{}, fmt.Errorf("lanes %d is not within 1 to %d", lanes, maxLanes)
	}

	carry := bits.Len(uint(lanes - 1))
	switch c {
	case Q8:
		return Quantizer{codec: c, bits: 8, carry: carry}, nil
	case Q10:
		return Quantizer{codec: c, bits: 10, carry: carry}, nil
	case Q12:
		return Quantizer{codec: c, bits: 12, carry: carry}, nil
	case Q16:
		return Quantizer{codec: c, bits: 16, carry: carry}, nil
	case Q32:
		return Quantizer{codec: c, bits: 31 - carry, carry: carry}, nil
	}
	return Quantizer{}, fmt.Errorf("compression %q is not one of q8, q10, q12, q16, q32", c)
}

// Bits returns the codec's bit width b. The integers of a lane are in [-2^(b-1), 2^(b-1)].
func (q Quantizer) Bits() int { return q.bits }

// SumBits returns the most bits that a value can need in a message: in a sum of some lanes, and in the finished sum
// of all. Even a single lane can need b+1 bits, because its range includes +2^(b-1).
func (q Quantizer) SumBits() (partial, finished int) {
	partial = q.bits + 1 + q.carry
	if q.IsStochastic() {
		return partial, q.bits + 1 // The finished sum is requantized.
	}
	return partial, partial
}

// IsStochastic reports whether the codec rounds with noise. Such a codec also rounds the finished sum (Requantize).
func (q Quantizer) IsStochastic() bool { return q.codec != Q16 && q.codec != Q32 }

// Codec returns the quantizer's codec.
func (q Quantizer) Codec() Codec { return q.codec }

// Lane is the gradient of one lane of a step, with its random key for stochastic rounding.
type Lane struct {
	Gradient []float32
	Noise    rng.Key // rng.NewKey(seed, rng.ForRounding, step, lane)

	// exps optionally holds the exponents of this lane alone. If exps[b] is 0, block b counts as zero and is not read.
	exps []byte
}

// SumLanes quantizes each lane's gradient to integers q, and sets sum to their sum:
//
//	q = floor(x * 2^(b-1) / 2^(E-126) + u)
//
// x is a value of the gradient, b is Bits, and E the block's exponent from Agree. If IsStochastic, u is
// a random number in [0, 1) that depends on the lane's key and the value's index, which gives
// stochastic rounding. With the other codecs, u is 1/2. Blocks with exponent 0 (all zeros) or 255
// (not finite) become zero. All vectors have the same length, and len(exps) is Blocks(len(sum)).
func (q Quantizer) SumLanes(sum []int32, exps []byte, lanes ...Lane) {
	q.add(sum, exps, lanes, set)
}

// AddLanes quantizes the lanes as SumLanes does, and adds them to the values already in sum.
func (q Quantizer) AddLanes(sum []int32, exps []byte, lanes ...Lane) {
	q.add(sum, exps, lanes, add)
}

// add quantizes the lanes into sum. As in unpackBlock, mode says whether to overwrite sum or to add to it.
func (q Quantizer) add(sum []int32, exps []byte, lanes []Lane, mode int32) {
	mustMatch("sum", len(sum), len(exps))
	for _, l := range lanes {
		mustMatch("gradient", len(l.Gradient), len(exps))
	}

	inParallel(len(exps), func(from, to int) {
		// The lanes are the inner loop, so that a block's sum stays in the cache.
		for b := from; b < to; b++ {
			s := block(sum, b)
			if mode == set {
				clear(s)
			}
			if exps[b] == absent || exps[b] == notFinite {
				continue
			}

			for _, l := range lanes {
				if l.exps == nil || l.exps[b] != absent {
					q.addBlock(s, int(exps[b]), block(l.Gradient, b), l.Noise, uint64(b)*Block)
				}
			}
		}
	})
}

// addBlock quantizes the block g on exponent e, and adds it to sum. first is the index of g[0] in the vector.
func (q Quantizer) addBlock(sum []int32, e int, g []float32, noise rng.Key, first uint64) {
	k := q.bits - 1 + 126 - e // 2^k is the scale in the formula of SumLanes.

	switch q.codec {
	case Q8, Q10, Q12:
		addNoisy(sum, k, g, noise, first)
	case Q16:
		addNearest(sum, k, g)
	case Q32:
		addNearest64(sum, k, g)
	}
}

// addNoisy adds floor(g[i] * 2^k + u) to sum[i], where u is uniform noise in [0, 1). It computes in float32, and
// multiplies by 2^k by adding k to the exponent field. That is exact for normal floats. A value that is denormal
// before or after the scaling counts as zero, and is skipped because floor(0 + u) is 0.
func addNoisy(sum []int32, k int, g []float32, noise rng.Key, first uint64) {
	sum = sum[:len(g)]
	shift := uint32(k) << 23
	lowest := lowestNormal(k)

	for i := addNoisyVectors(sum, shift, lowest, g, noise, first); i < len(g); i++ {
		if w := math.Float32bits(g[i]); w&exponentField > lowest {
			sum[i] += floor(math.Float32frombits(w+shift) + noise.Uniform(first+uint64(i)))
		}
	}
}

// addNearest adds floor(g[i] * 2^k + 1/2) to sum[i]. It computes in float32.
func addNearest(sum []int32, k int, g []float32) {
	sum = sum[:len(g)]
	shift := uint32(k) << 23
	lowest := lowestNormal(k)

	for i, x := range g {
		if w := math.Float32bits(x); w&exponentField > lowest {
			sum[i] += floor(math.Float32frombits(w+shift) + 0.5)
		}
	}
}

// addNearest64 adds floor(g[i] * 2^k + 1/2) to sum[i]. It computes in float64, where 2^k and the product are exact.
func addNearest64(sum []int32, k int, g []float32) {
	sum = sum[:len(g)]
	scale := math.Ldexp(1, k)
	for i, x := range g {
		if math.Float32bits(x)&exponentField != 0 {
			sum[i] += int32(math.Floor(float64(float64(x)*scale) + 0.5))
		}
	}
}

const exponentField = 0xff << 23

// lowestNormal returns the underflow threshold for scaling by 2^k: neither x nor x * 2^k is zero or denormal if
// Float32bits(x)&exponentField is greater than the result.
func lowestNormal(k int) uint32 { return uint32(max(0, -k)) << 23 }

// floor returns the largest integer <= x, without a branch on the sign of x. x - trunc(x)
// is exact, and negative only if trunc rounded up. x must not be -0.
func floor(x float32) int32 {
	q := int32(x)
	return q - int32(math.Float32bits(x-float32(q))>>31)
}

// Requantize rounds the sum of all lanes back to b bits, in place, because adding has made the
// values wider. It uses only integer operations, and does nothing unless the codec is stochastic.
//
// If the largest magnitude in a block has k > b-1 bits, the block is shifted right by k-(b-1) bits, with
// stochastic rounding, and its exponent grows by as much to compensate. The exponent becomes 255 if the
// values no longer fit into a float32, and 0 if they are all zero.
//
// sum and exps are the range of the vector that starts at block firstBlock. noise is
// rng.NewKey(seed, rng.ForRequantize, step), and is indexed by a value's position in the whole vector.
func (q Quantizer) Requantize(sum []int32, exps []byte, noise rng.Key, firstBlock int) {
	mustMatch("sum", len(sum), len(exps))
	if !q.IsStochastic() {
		return
	}

	inParallel(len(exps), func(from, to int) {
		for b := from; b < to; b++ {
			if exps[b] != absent && exps[b] != notFinite {
				exps[b] = q.requantizeBlock(block(sum, b), exps[b], noise, uint64(firstBlock+b)*Block)
			}
		}
	})
}

// requantizeBlock requantizes one block with exponent e, and returns its new exponent.
func (q Quantizer) requantizeBlock(sum []int32, e byte, noise rng.Key, first uint64) byte {
	low, high := extremes(sum)
	k := bits.Len32(max(uint32(high), uint32(-low)))
	if k == 0 {
		return absent
	}

	shift := k - (q.bits - 1)
	if shift <= 0 {
		return e
	}

	shiftNoisy(sum, shift, noise, first)
	return byte(min(int(e)+shift, notFinite))
}

// shiftNoisy divides each value s by 2^shift with stochastic rounding: (s + (noise & (2^shift - 1))) >> shift.
// first is the index of sum[0] in the whole vector, which selects the noise.
func shiftNoisy(sum []int32, shift int, noise rng.Key, first uint64) {
	mask := uint32(1)<<shift - 1
	for i := shiftNoisyVectors(sum, shift, noise, first); i < len(sum); i++ {
		sum[i] = (sum[i] + int32(noise.Uint32(first+uint64(i))&mask)) >> shift
	}
}

// extremes returns the minimum and the maximum of s, except that low is at most 0 and high at least 0.
func extremes(s []int32) (low, high int32) {
	low, high, done := extremesVectors(s)
	for _, x := range s[done:] {
		low = min(low, x)
		high = max(high, x)
	}
	return low, high
}

// dequantizeBlock converts a block with exponent e to floats, and reports whether all of them are finite.
// dst may share its memory with sum.
func (q Quantizer) dequantizeBlock(dst []float32, sum []int32, e int) bool {
	if e == absent || e == notFinite {
		clear(dst)
		return e == absent
	}

	// The scale 2^k may not fit into a float32, so it is split into two factors. The first multiplication is
	// exact, so the result is rounded once.
	k := e - 126 - (q.bits - 1)
	f1 := powerOfTwo(k / 2)
	f2 := powerOfTwo(k - k/2)

	// top is the largest exponent field of any result. If it is all ones, a value has overflowed to infinity.
	sum = sum[:len(dst)]
	top, done := dequantizeVectors(dst, sum, f1, f2)
	for i, s := range sum[done:] {
		w := math.Float32bits(float32(float32(s)*f1) * f2)
		field := w & exponentField
		if field == 0 {
			w = 0
		}
		top = max(top, field)
		dst[done+i] = math.Float32frombits(w)
	}

	return top != exponentField
}

// powerOfTwo returns 2^k for -126 <= k <= 127.
func powerOfTwo(k int) float32 { return math.Float32frombits(uint32(127+k) << 23) }
