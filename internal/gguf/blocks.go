package gguf

import (
	"encoding/binary"
	"fmt"
	"math"

	"carillon/internal/floatbytes"
	"carillon/internal/safetensors"
)

// block describes a type of numbers: how many share a block, its size in bytes, and how to read one.
type block struct {
	numbers, bytes int
	read           func(dst []float32, b []byte)
}

// blocks are the supported types; kind.String names them. The layouts follow ggml-quants.c in llama.cpp.
var blocks = map[kind]block{
	f32: {1, 4, func(dst []float32, b []byte) { floatbytes.Get(dst, b) }},
	f16: {1, 2, func(dst []float32, b []byte) { dst[0] = half(b) }},
	bf16: {1, 2, func(dst []float32, b []byte) {
		dst[0] = math.Float32frombits(uint32(binary.LittleEndian.Uint16(b)) << 16)
	}},
	q8_0: {32, 34, readQ8},
	2:    {32, 18, func(dst []float32, b []byte) { readNibbles(dst, half(b), -8*half(b), 0, b[2:]) }},
	3:    {32, 20, func(dst []float32, b []byte) { readNibbles(dst, half(b), half(b[2:]), 0, b[4:]) }},
	6: {32, 22, func(dst []float32, b []byte) {
		readNibbles(dst, half(b), -16*half(b), binary.LittleEndian.Uint32(b[2:]), b[6:])
	}},
	7: {32, 24, func(dst []float32, b []byte) {
		readNibbles(dst, half(b), half(b[2:]), binary.LittleEndian.Uint32(b[4:]), b[8:])
	}},
	12: {256, 144, func(dst []float32, b []byte) { readK(dst, b, nil, b[16:]) }},
	13: {256, 176, func(dst []float32, b []byte) { readK(dst, b, b[16:48], b[48:]) }},
	14: {256, 210, readQ6K},
}

func half(b []byte) float32 { return safetensors.FromFloat16(binary.LittleEndian.Uint16(b)) }

func readQ8(dst []float32, b []byte) {
	d := half(b)
	for i := range dst {
		dst[i] = d * float32(int8(b[2+i]))
	}
}

// readNibbles reads 32 numbers d·q + m of four bits q, or five if high has the fifth bits.
func readNibbles(dst []float32, d, m float32, high uint32, q []byte) {
	for i := range 16 {
		low, up := q[i]&15|byte(high>>i&1)<<4, q[i]>>4|byte(high>>(i+16)&1)<<4
		dst[i], dst[i+16] = float32(d*float32(low))+m, float32(d*float32(up))+m
	}
}

// readK reads 256 numbers of four bits q, or five if high has the fifth bits. Groups of 32 have a scale and a minimum of
// six bits each.
func readK(dst []float32, b, high, q []byte) {
	d, dmin, packed := half(b), half(b[2:]), b[4:16]
	for group := range 8 {
		scale, minimum := packed[group%4]&63, packed[group%4+4]&63
		if group >= 4 {
			scale = packed[group+4]&15 | packed[group-4]>>6<<4
			minimum = packed[group+4]>>4 | packed[group]>>6<<4
		}
		s, m := d*float32(scale), dmin*float32(minimum)
		for i := range 32 {
			x := q[group/2*32+i] >> (group % 2 * 4) & 15
			if high != nil {
				x |= high[i] >> group & 1 << 4
			}
			dst[group*32+i] = float32(s*float32(x)) - m
		}
	}
}

// readQ6K reads 256 numbers of six bits: four from ql, two from qh. Groups of 16 have a scale.
func readQ6K(dst []float32, b []byte) {
	d := half(b[208:])
	for part := range 2 {
		ql, qh, scales := b[part*64:], b[128+part*32:], b[192+part*8:]
		for quarter := range 4 {
			for i := range 32 {
				x := ql[quarter%2*32+i]>>(quarter/2*4)&15 | qh[i]>>(2*quarter)&3<<4
				dst[part*128+quarter*32+i] = d * float32(int8(scales[quarter*2+i/16])) * float32(int8(x)-32)
			}
		}
	}
}

// read converts the bytes of a tensor to float32.
func read(t kind, dst []float32, data []byte) error {
	k := blocks[t]
	if len(dst)%k.numbers != 0 || len(data) != len(dst)/k.numbers*k.bytes {
		return fmt.Errorf("%d bytes for %d numbers of type %s", len(data), len(dst), t)
	}
	for i := 0; i < len(dst)/k.numbers; i++ {
		k.read(dst[i*k.numbers:][:k.numbers], data[i*k.bytes:][:k.bytes])
	}
	return nil
}

// appendQ8 quantizes numbers to Q8_0: groups of 32 with a scale.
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
