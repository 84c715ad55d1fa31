package precision

import (
	"math"
	"testing"

	"github.com/gomlx/compute/dtypes/bfloat16"
)

func TestToBFloat16RoundsEveryKindOfNumber(t *testing.T) {
	x := []float32{1, 2, 3} // The length is no multiple of a vector's.
	for high := range uint32(1 << 16) {
		for _, low := range []uint32{0, 0x7fff, 0x8000, 0x8001, 0xffff} {
			x = append(x, math.Float32frombits(high<<16|low))
		}
	}

	half := make([]bfloat16.BFloat16, len(x))
	ToBFloat16(half, x)

	for i, got := range half {
		if want := bfloat16.FromFloat32(x[i]); got != want {
			t.Fatalf("%08x becomes %04x, want %04x", math.Float32bits(x[i]), uint16(got), uint16(want))
		}
	}
}
