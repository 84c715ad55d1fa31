package safetensors

import (
	"slices"
	"testing"
)

func TestAPartOfATensorHasTheValuesOfTheWhole(t *testing.T) {
	values := []float32{1, 2, 3, 4, 5, 6}
	stored := func(dtype DType, x []float32) Info {
		return Info{DType: dtype, Shape: []int{len(x)}, data: encodeFloats(make([]byte, 2*len(x)), dtype, x)}
	}
	fused := Info{Shape: []int{3, 2}, parts: []Info{stored(F16, values[:2]), stored(F16, values[2:4]), stored(F16, values[4:])}}

	for _, tensor := range []Info{stored(F32, values), stored(BF16, values), fused} {
		for from := range values {
			for to := from; to <= len(values); to++ {
				got := make([]float32, to-from)
				if err := tensor.float32sFrom(from, got); err != nil || !slices.Equal(got, values[from:to]) {
					t.Errorf("%q, elements %d to %d: %v, %v", tensor.DType, from, to, got, err)
				}
			}
		}
	}
}
