// Package precision stores weights in fewer bits. The host encodes them once, and the compiled program of a
// transformer block decodes them to float32 each time it runs. Format.Round computes exactly the same decoded
// values on the host.
package precision

import (
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/dtypes/bfloat16"
	"github.com/gomlx/compute/dtypes/float16"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/internal/parallel"
	"carillon/internal/safetensors"
)

// A Format stores a float32 tensor as one or more tensors, such as codes and scales. Formats can be compared with ==.
type Format interface {
	// Shapes returns the shapes of the stored tensors.
	Shapes(dims []int) []shapes.Shape
	// Encode returns one slice for each stored tensor. The result may alias x.
	Encode(x []float32) []any
	// Decode returns the float32 tensor with these dimensions.
	Decode(stored []*Node, dims []int) *Node
	// Round replaces each value of x by the result of encoding and decoding it.
	Round(x []float32)
}

// These are the supported formats.
var (
	Float32  Format = float32Format{}
	BFloat16 Format = bfloat16Format{}
	Float16  Format = float16Format{}
	Int8     Format = int8Format{} // 8.5 bits per value
	NF4      Format = nf4Format{}  // 4.5 bits per value
)

// Quantized returns Int8 for 8 bits, NF4 for 4 bits, and nil for any other number.
func Quantized(bits int) Format {
	switch bits {
	case 8:
		return Int8
	case 4:
		return NF4
	}
	return nil
}

// Bytes returns the size of a stored tensor.
func Bytes(f Format, dims []int) (n int64) {
	for _, shape := range f.Shapes(dims) {
		n += int64(shape.ByteSize())
	}
	return n
}

// chunk is the number of values that a goroutine converts at a time.
const chunk = 1 << 16

type float32Format struct{}

func (float32Format) Shapes(dims []int) []shapes.Shape {
	return []shapes.Shape{shapes.Make(dtypes.Float32, dims...)}
}

func (float32Format) Encode(x []float32) []any             { return []any{x} }
func (float32Format) Decode(stored []*Node, _ []int) *Node { return stored[0] }
func (float32Format) Round([]float32)                      {}

// bfloat16Format rounds to nearest, ties to even.
type bfloat16Format struct{}

func (bfloat16Format) Shapes(dims []int) []shapes.Shape {
	return []shapes.Shape{shapes.Make(dtypes.BFloat16, dims...)}
}

func (bfloat16Format) Encode(x []float32) []any {
	half := make([]bfloat16.BFloat16, len(x))
	ToBFloat16(half, x)
	return []any{half}
}

// ToBFloat16 rounds x to bfloat16, and stores the result in the slice half. It converts a long vector on all cores.
func ToBFloat16(half []bfloat16.BFloat16, x []float32) {
	if len(x) > chunk {
		parallel.Chunks(len(x), chunk, func(from, to int) { ToBFloat16(half[from:to], x[from:to]) })
		return
	}

	converted := toBFloat16Vectors(half[:len(x)], x)
	for i := converted; i < len(x); i++ {
		half[i] = bfloat16.FromFloat32(x[i])
	}
}

func (bfloat16Format) Decode(stored []*Node, _ []int) *Node {
	return ConvertDType(stored[0], dtypes.Float32)
}

func (bfloat16Format) Round(x []float32) {
	for i := range x {
		x[i] = bfloat16.FromFloat32(x[i]).Float32()
	}
}

// float16Format is IEEE 754's binary16. It rounds to nearest, ties to even.
type float16Format struct{}

func (float16Format) Shapes(dims []int) []shapes.Shape {
	return []shapes.Shape{shapes.Make(dtypes.Float16, dims...)}
}

func (float16Format) Encode(x []float32) []any {
	half := make([]float16.Float16, len(x))
	parallel.Chunks(len(x), chunk, func(from, to int) {
		for i := from; i < to; i++ {
			half[i] = float16.FromBits(safetensors.ToFloat16(x[i]))
		}
	})
	return []any{half}
}

func (float16Format) Decode(stored []*Node, _ []int) *Node {
	return ConvertDType(stored[0], dtypes.Float32)
}

func (float16Format) Round(x []float32) {
	for i := range x {
		x[i] = safetensors.FromFloat16(safetensors.ToFloat16(x[i]))
	}
}
