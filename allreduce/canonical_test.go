package allreduce

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"carillon/job/rng"
)

// Canonical returns only the bytes of Pack.
func Canonical(dst, exps []byte, sum []int32, counters Counters) []byte {
	dst, _ = Pack(dst, exps, sum, counters)
	return dst
}

// ParseCanonical is the inverse of Canonical. It does not use the index.
func ParseCanonical(data []byte, n int) (exps []byte, sum []int32, counters Counters, err error) {
	p, err := ParsePacked(data, n)
	if err != nil {
		return nil, nil, counters, err
	}

	sum = make([]int32, n)
	return p.exps, sum, p.Counters, partition(p.exps, 1).setPacked(sum, p.exps, 0, p.blocks)
}

// Floats packs a sum, and collects what Dequantize makes of it.
func (q Quantizer) Floats(sum []int32, exps []byte) ([]float32, error) {
	_, p := Pack(nil, exps, sum, Counters{})
	floats := make([]float32, len(sum))
	return floats, q.Dequantize(p, func(from int, g []float32) { copy(floats[from:], g) })
}

func TestAnyRangeOfAPackedSumCanBeRead(t *testing.T) {
	const size = 3*indexStride*Block + 77
	q := Quantizer{codec: Q8, bits: 8}
	key := rng.Key{1, 2}

	sum := make([]int32, size)
	exps := make([]byte, Blocks(size))
	want := make([]float32, size)
	for i := range sum {
		if b := i / Block; b%37 < 20 { // All other blocks are absent.
			exps[b] = 133 // The scale is 1.
			sum[i] = int32(key.Uint32(uint64(i))) >> (12 + b%20)
			want[i] = float32(sum[i])
		}
	}

	data, packed := Pack(nil, exps, sum, Counters{})
	parsed, err := ParsePacked(data, size)
	if err != nil {
		t.Fatal(err)
	}

	rapid.Check(t, func(t *rapid.T) {
		from := rapid.IntRange(0, size-1).Draw(t, "from")
		to := rapid.IntRange(from+1, size).Draw(t, "to")

		for _, p := range []Packed{packed, parsed} {
			var got []float32
			q.DequantizeRange(p, from, to, func(at int, g []float32) {
				if at != from+len(got) {
					t.Fatalf("a tile begins at %d, want %d", at, from+len(got))
				}
				got = append(got, g...)
			})

			if !slices.Equal(got, want[from:to]) {
				t.Fatal("the values differ")
			}
		}
	})
}

func TestSumDevices(t *testing.T) {
	const size = 2*parallelBlocks*Block + 21
	key := rng.Key{3, 4}

	narrow := make([]int16, size+100) // A device pads its last block.
	sum := make([]int32, size)
	want := make([]int32, size)
	for i := range sum {
		narrow[i] = int16(key.Uint32(uint64(i)))
		sum[i] = int32(i)
		want[i] = 2*int32(narrow[i]) + int32(i)
	}

	SumDevices(sum, DeviceSum{Int16: narrow}, DeviceSum{}, DeviceSum{Int32: sum}, DeviceSum{Int16: narrow})
	if !slices.Equal(sum, want) {
		t.Errorf("the sum begins with %v, want %v", sum[:4], want[:4])
	}
}
