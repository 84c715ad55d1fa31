package safetensors

import (
	"encoding/binary"
	"fmt"
	"math"

	"carillon/internal/floatbytes"
	"carillon/internal/parallel"
)

// float32s converts a tensor's elements to float32, exactly.
func (t Info) float32s(dst []float32) error {
	if t.parts != nil {
		for i, part := range t.parts {
			if err := part.float32s(dst[i*part.Size():][:part.Size()]); err != nil {
				return err
			}
		}
		return nil
	}
	if err := t.checkHasValues(); err != nil {
		return err
	}

	widen, ok := widenFrom[t.DType]
	if !ok {
		return fmt.Errorf("tensor %q is of type %s: expected F32, F16 or BF16", t.Name, t.DType)
	}

	size := int(sizes[t.DType])
	parallel.Chunks(len(dst), valuesPerCore, func(from, to int) { widen(dst[from:to], t.data[from*size:to*size]) })
	return nil
}

// valuesPerCore is the number of values that a core converts at a time.
const valuesPerCore = 1 << 16

// widenFrom has the functions that convert the bytes of each type to float32.
var widenFrom = map[DType]func(dst []float32, src []byte){F32: floatbytes.Get[float32], F16: widenFloat16, BF16: widenBFloat16}

func widenFloat16(dst []float32, src []byte) {
	for i := range dst {
		dst[i] = FromFloat16(binary.LittleEndian.Uint16(src[2*i:]))
	}
}

// widenBFloat16 takes four values from each word that it reads, which saves most of the bounds checks.
func widenBFloat16(dst []float32, src []byte) {
	for ; len(dst) >= 4 && len(src) >= 8; dst, src = dst[4:], src[8:] {
		word := binary.LittleEndian.Uint64(src)
		dst[0] = math.Float32frombits(uint32(word) << 16)
		dst[1] = math.Float32frombits(uint32(word>>16) << 16)
		dst[2] = math.Float32frombits(uint32(word>>32) << 16)
		dst[3] = math.Float32frombits(uint32(word>>48) << 16)
	}

	for i := range dst {
		dst[i] = math.Float32frombits(uint32(binary.LittleEndian.Uint16(src[2*i:])) << 16)
	}
}

// float32sFrom converts len(dst) of a tensor's elements, from the element at.
func (t Info) float32sFrom(at int, dst []float32) error {
	if t.parts == nil {
		if err := t.checkHasValues(); err != nil {
			return err
		}

		size := sizes[t.DType]
		t.data = t.data[int64(at)*size:][:int64(len(dst))*size]
		return t.float32s(dst)
	}

	for len(dst) > 0 {
		size := t.parts[0].Size()
		n := min(len(dst), size-at%size)
		if err := t.parts[at/size].float32sFrom(at%size, dst[:n]); err != nil {
			return err
		}

		at += n
		dst = dst[n:]
	}
	return nil
}

// FromFloat16 widens an IEEE 754 binary16 number.
func FromFloat16(h uint16) float32 {
	sign := uint32(h>>15) << 31
	exp := uint32(h>>10) & 0x1f
	frac := uint32(h) & 0x3ff

	switch exp {
	case 0: // zero and denormals: frac * 2^-24
		f := float32(frac) * (1.0 / (1 << 24))
		return math.Float32frombits(math.Float32bits(f) | sign)
	case 0x1f: // infinity and NaN
		return math.Float32frombits(sign | 0xff<<23 | frac<<13)
	}

	// Change the exponent's bias from 15 to 127.
	return math.Float32frombits(sign | (exp+112)<<23 | frac<<13)
}

// ToFloat16 rounds to the nearest binary16 number, ties to even. Numbers that are too
// large become infinite, as in the standard; Write refuses them.
func ToFloat16(f float32) uint16 {
	b := math.Float32bits(f)
	sign := uint16(b>>16) & 0x8000
	b &= 0x7fffffff

	switch {
	case b > 0xff<<23: // NaN
		return sign | 0x7e00
	case b >= 0x477ff000: // 65520 and up round to infinity
		return sign | 0x7c00
	case b < 0x38800000: // below 2^-14 the result is denormal, and counts units of 2^-24
		return sign | uint16(math.RoundToEven(float64(math.Float32frombits(b))*(1<<24)))
	}

	// Round away the 13 lowest bits of the mantissa, ties to even. Then change the exponent's bias from 127 to 15.
	b += 0xfff + ((b >> 13) & 1)
	return sign | uint16((b>>13)-(112<<10))
}

// toBFloat16 rounds to the nearest bfloat16 number, ties to even.
func toBFloat16(f float32) uint16 {
	b := math.Float32bits(f)
	if b&0x7fffffff > 0xff<<23 {
		return uint16(b>>16) | 0x40 // Set a mantissa bit, so that truncation cannot turn a NaN into infinity.
	}

	lowestKeptBit := (b >> 16) & 1
	return uint16((b + 0x7fff + lowestKeptBit) >> 16)
}

// overflowsFrom has the bits of the smallest float32 that rounds to infinity in each type.
var overflowsFrom = map[DType]uint32{F32: 0x7f800000, BF16: 0x7f7f8000, F16: 0x477ff000}

// checkFloats returns an error for the first value that type t cannot hold.
func checkFloats(t DType, values []float32) error {
	// Without their signs, floats have the order of their bits, and NaNs come last.
	limit := overflowsFrom[t]
	for i, f := range values {
		if math.Float32bits(f)&0x7fffffff < limit {
			continue
		}

		if f-f != 0 {
			return fmt.Errorf("element %d is %v: only finite numbers are written", i, f)
		}
		return fmt.Errorf("element %d is %v, more than %s holds; save it as another type", i, f, t)
	}
	return nil
}

// encodeFloats returns the bytes of values in type t. They are in buffer, which must be large enough, or in values itself.
func encodeFloats(buffer []byte, t DType, values []float32) []byte {
	switch t {
	case F16:
		for i, f := range values {
			binary.LittleEndian.PutUint16(buffer[2*i:], ToFloat16(f))
		}
	case BF16:
		for i, f := range values {
			binary.LittleEndian.PutUint16(buffer[2*i:], toBFloat16(f))
		}
	default:
		return floatbytes.Of(values)
	}
	return buffer[:2*len(values)]
}
