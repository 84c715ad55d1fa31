package allreduce

import (
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"carillon/internal/floatbytes"
	"carillon/job/rng"
)

// Vector code and plain loops give the same bits for all possible gradients, and also
// beyond 2^32 values.
func TestVectorsGiveThePlainBits(t *testing.T) {
	if !useAVX2 {
		t.Skip("this CPU has no AVX2")
	}
	hasAVX512 := useAVX512
	defer func() { useAVX2, useAVX512 = true, hasAVX512 }()

	rapid.Check(t, func(t *rapid.T) {
		useAVX512 = hasAVX512 && rapid.Bool().Draw(t, "AVX-512")
		shortest := rapid.SampledFrom([]int{1, Block}).Draw(t, "shortest")
		noise := rng.Key{rapid.Uint32().Draw(t, "k0"), rapid.Uint32().Draw(t, "k1")}
		first := rapid.Uint64Range(0, 1<<34).Draw(t, "block") * Block
		words := rapid.SliceOfN(rapid.Uint32(), shortest, Block).Draw(t, "words")
		e := rapid.IntRange(1, 254).Draw(t, "E")
		shift := rapid.IntRange(1, 24).Draw(t, "shift")

		start := make([]int32, len(words))
		g := make([]float32, len(words))
		for i, w := range words {
			start[i] = int32(w) >> 1
			if w&exponentField > uint32(e)<<23 { // No value exceeds the agreed exponent.
				w = w&^uint32(exponentField) | uint32(e)<<23
			}
			g[i] = math.Float32frombits(w)
		}

		raw := make([]float32, len(words))
		for i, w := range words {
			raw[i] = math.Float32frombits(w)
		}

		var added, shifted [2][]int32
		var top [2]byte
		var low, high [2]int32
		var floats [2][]float32
		var finite [2]bool
		q8 := Quantizer{codec: Q8, bits: 8}
		for i := range 2 {
			useAVX2 = i == 0
			added[i] = slices.Clone(start)
			shifted[i] = slices.Clone(start)
			addNoisy(added[i], 8-1+126-e, g, noise, first)
			shiftNoisy(shifted[i], shift, noise, first)
			top[i] = maxExponent(raw)
			low[i], high[i] = extremes(start)
			floats[i] = make([]float32, len(words))
			finite[i] = q8.dequantizeBlock(floats[i], start, e)
		}

		if top[0] != top[1] {
			t.Fatalf("the largest exponent is %d with vectors, %d without", top[0], top[1])
		}
		if low[0] != low[1] || high[0] != high[1] {
			t.Fatalf("the extremes are %d and %d with vectors, %d and %d without", low[0], high[0], low[1], high[1])
		}
		if finite[0] != finite[1] || !slices.Equal(floatbytes.Of(floats[0]), floatbytes.Of(floats[1])) {
			t.Fatalf("dequantizing with E %d gives\n%v, %t with vectors\n%v, %t without", e, floats[0], finite[0], floats[1], finite[1])
		}
		if !slices.Equal(added[0], added[1]) {
			t.Fatalf("adding gives\n%v with vectors\n%v without", added[0], added[1])
		}
		if !slices.Equal(shifted[0], shifted[1]) {
			t.Fatalf("shifting gives\n%v with vectors\n%v without", shifted[0], shifted[1])
		}
	})
}

// Vector code and plain loops pack and unpack identically, however much spare capacity follows the values.
func TestPackingVectorsGivesThePlainBytes(t *testing.T) {
	if !useAVX2 {
		t.Skip("this CPU has no AVX2")
	}
	defer func() { useAVX2 = true }()

	rapid.Check(t, func(t *rapid.T) {
		limit := int32(1)<<rapid.IntRange(0, 31).Draw(t, "bits") - 1
		s := rapid.SliceOfN(rapid.Int32Range(-limit-1, limit), 1, Block).Draw(t, "values")
		start := rapid.SliceOfN(rapid.Int32(), len(s), len(s)).Draw(t, "start")
		room := rapid.IntRange(0, 5*Block).Draw(t, "room")

		var packed [2][]byte
		var unpacked, added [2][]int32
		for i := range 2 {
			useAVX2 = i == 0
			packed[i] = packBlock(make([]byte, 0, room), s)
			unpacked[i] = slices.Clone(start)
			added[i] = slices.Clone(start)
			unpackBlock(unpacked[i], packed[0], set)
			unpackBlock(added[i], packed[0], add)
		}

		if !slices.Equal(packed[0], packed[1]) {
			t.Fatalf("%v is packed to\n%x with vectors\n%x without", s, packed[0], packed[1])
		}
		if !slices.Equal(unpacked[0], s) || !slices.Equal(unpacked[1], s) || !slices.Equal(added[0], added[1]) {
			t.Fatalf("%v is unpacked to\n%v with vectors\n%v without, and added to\n%v\n%v",
				s, unpacked[0], unpacked[1], added[0], added[1])
		}
	})
}
