package floatbytes

import (
	"bytes"
	"encoding/binary"
	"math"
	"testing"
)

func TestNumbersAreLittleEndian(t *testing.T) {
	floats := []float32{1, -0.5, float32(math.Copysign(0, -1)), math.MaxFloat32, float32(math.NaN())}
	var want []byte
	for _, f := range floats {
		want = binary.LittleEndian.AppendUint32(want, math.Float32bits(f))
	}

	buf := make([]byte, len(want)+3)
	Put(buf, floats)
	if !bytes.Equal(buf[:len(want)], want) || !bytes.Equal(buf[len(want):], make([]byte, 3)) {
		t.Errorf("Put wrote %x, want %x and nothing after it", buf, want)
	}
	if got := Of(floats); !bytes.Equal(got, want) {
		t.Errorf("Of returned %x, want %x", got, want)
	}

	back := make([]float32, len(floats))
	Get(back, want)
	if !bytes.Equal(Of(back), want) || !bytes.Equal(Of(Numbers[float32](want)), want) {
		t.Errorf("Get gave %x, Numbers %x, want %x", Of(back), Of(Numbers[float32](want)), want)
	}
}

func TestNothingHasNoBytes(t *testing.T) {
	Put(nil, []int32(nil))
	Get([]float32(nil), nil)
	if got := Of([]int32{}); len(got) != 0 {
		t.Errorf("the bytes of no numbers are %x", got)
	}
}
