package gguf

import (
	"encoding/binary"
	"fmt"
	"math"

	"carillon/internal/floatbytes"
	"carillon/internal/safetensors"
)

// kind is a tensor's element type. The values are those of ggml_type.
type kind uint32

const (
	f32  kind = 0
	f16  kind = 1
	q8_0 kind = 8
)

// blocks gives, for each element type, the number of values in one block and the block's size in bytes. The
// layouts follow ggml-quants.c in llama.cpp.
var blocks = map[kind]struct{ numbers, bytes int }{f32: {1, 4}, f16: {1, 2}, q8_0: {32, 34}}

// maxFloat16 is the largest finite float16 value.
const maxFloat16 = 65504

// encode converts x to the bytes of a tensor of the given type.
func encode(to kind, x []float32) (data []byte, err error) {
	switch to {
	case f32:
		data = floatbytes.Of(x)
	case f16:
		for _, v := range x {
			if v > maxFloat16 || v < -maxFloat16 {
				return nil, fmt.Errorf("the value %v is too large for f16; use q8_0", v)
			}
			data = binary.LittleEndian.AppendUint16(data, safetensors.ToFloat16(v))
		}
	case q8_0:
		data = appendQ8(nil, x)
	}
	return data, nil
}

// Round replaces x by the values that a file of one of Types would hold for it. x is a part of a tensor of the given shape, and
// must begin at a multiple of 32 elements.
func Round(weights string, shape []int, x []float32) {
	switch kindOf(shape, weightTypes[weights].matrices) {
	case f32:
	case f16:
		for i, v := range x {
			x[i] = safetensors.FromFloat16(safetensors.ToFloat16(v))
		}
	case q8_0:
		var block []byte
		for ; len(x) > 0; x = x[32:] {
			block = appendQ8(block[:0], x[:32])
			d := safetensors.FromFloat16(binary.LittleEndian.Uint16(block))
			for i, q := range block[2:] {
				x[i] = d * float32(int8(q))
			}
		}
	}
}

// appendQ8 quantizes x to Q8_0, in which each block of 32 values has a float16 scale.
func appendQ8(dst []byte, x []float32) []byte {
	for ; len(x) > 0; x = x[32:] {
		largest := float32(0)
		for _, v := range x[:32] {
			largest = max(largest, v, -v)
		}

		d := largest / 127
		dst = binary.LittleEndian.AppendUint16(dst, safetensors.ToFloat16(d))
		for _, v := range x[:32] {
			q := 0.0
			if d != 0 {
				q = math.Round(float64(v / d))
			}
			dst = append(dst, byte(int8(q)))
		}
	}
	return dst
}
