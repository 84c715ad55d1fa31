package checksum

import (
	"math"
	"testing"

	"pgregory.net/rapid"
)

func drawVector(t *rapid.T) (x []float32, first int) {
	for _, bits := range rapid.SliceOfN(rapid.Uint32(), rapid.SampledFrom([]int{1, 2 * Row}).Draw(t, "shortest"), 4*Row).Draw(t, "bits") {
		x = append(x, math.Float32frombits(bits))
	}
	return x, rapid.IntRange(0, 1<<40).Draw(t, "first")
}

func TestAnyPartitionGivesTheChecksumOfTheFormula(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		x, first := drawVector(t)

		var want uint64
		for i, value := range x {
			index := uint64(first + i)
			want += uint64(math.Float32bits(value)) * uint64(ColumnKey.Uint32(index%256)|1) * uint64(RowKey.Uint32(index/256)|1)
		}

		cut := rapid.IntRange(0, len(x)).Draw(t, "cut")
		if got := Of(x[:cut], first) + Of(x[cut:], first+cut); got != want {
			t.Errorf("the checksum is %#x, want %#x", got, want)
		}
	})
}

func TestAFlippedBitOrASwapChangesTheChecksum(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		x, first := drawVector(t)
		i := rapid.IntRange(0, len(x)-1).Draw(t, "i")
		k := rapid.IntRange(0, len(x)-1).Draw(t, "k")

		before := Of(x, first)
		x[i] = math.Float32frombits(math.Float32bits(x[i]) ^ 1<<rapid.IntRange(0, 31).Draw(t, "bit"))
		flipped := Of(x, first)
		if flipped == before {
			t.Error("a flipped bit has no effect")
		}

		x[i], x[k] = x[k], x[i]
		if math.Float32bits(x[i]) != math.Float32bits(x[k]) && Of(x, first) == flipped {
			t.Error("a swap has no effect")
		}
	})
}
