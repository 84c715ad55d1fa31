// Package devicechecksum computes the checksums of package checksum on a device, so that values can be verified without
// downloading them.
package devicechecksum

import (
	"errors"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/backend"
	"carillon/backend/offload"
	"carillon/checkpoint/checksum"
	"carillon/job/rng"
	"carillon/nn"
)

// Position encodes the index at which a part of a vector begins, for the argument position of Of.
func Position(first int) []uint32 {
	return []uint32{uint32(first / checksum.Row), uint32(first % checksum.Row)}
}

// Of returns the checksum of each of the parts, uint64 [len(parts)]. The parts have the same size, and are flattened. position,
// uint32 [2], says where they begin in their vectors, and nil means at index 0.
//
// For float32, the result is that of checksum.Of. Signed integers count with their sign, so the checksum of their sum is the sum of
// their checksums.
func Of(position *Node, parts ...*Node) *Node {
	g := parts[0].Graph()
	if position == nil {
		position = Const(g, Position(0))
	}

	rows := (parts[0].Shape().Size() + checksum.Row - 1) / checksum.Row
	factors := factorsOf(position, rows)

	var sums []*Node
	for _, x := range parts {
		sums = append(sums, ReduceAllSum(Mul(inRows(bitsOf(x), rows), factors)))
	}
	return Stack(sums, 0)
}

// OfEach is like Of, for whole vectors of any sizes.
func OfEach(vectors ...*Node) *Node {
	var sums []*Node
	for _, x := range vectors {
		sums = append(sums, Of(nil, x))
	}
	return Concatenate(sums, 0)
}

// OfBuffers returns a function that computes OfEach for buffers on the device of the programs.
func OfBuffers(programs *backend.Programs) offload.Checksums {
	return func(all []compute.Buffer) ([]uint64, error) {
		outputs, err := programs.Run("checksums", all, func(_ *Graph, in []*Node) []*Node { return []*Node{OfEach(in...)} })
		if err != nil {
			return nil, err
		}

		sums, err := backend.Download[uint64](outputs[0])
		return sums, errors.Join(err, backend.Free(outputs...))
	}
}

// factorsOf returns the factors of the elements from a position on, uint64 [rows, checksum.Row].
func factorsOf(position *Node, rows int) *Node {
	g := position.Graph()
	from := func(i, count int) *Node {
		return Add(Iota(g, shapes.Make(dtypes.Uint32, count), 0), Reshape(Slice(position, AxisElem(i))))
	}

	// The barriers make the device compute each random number once, and not once for each element.
	odd := func(key rng.Key, index *Node) *Node {
		bits := nn.RandomBits(Const(g, key[:]), Const(g, uint32(0)), index)
		return OptimizationBarrier(ConvertDType(BitwiseOr(bits, Const(g, uint32(1))), dtypes.Uint64))
	}
	across := func(x *Node) *Node { return BroadcastToDims(Reshape(x, 1, -1), rows, checksum.Row) }
	down := func(x *Node) *Node { return BroadcastToDims(Reshape(x, -1, 1), rows, checksum.Row) }

	columns := from(1, checksum.Row)
	ofColumns := odd(checksum.ColumnKey, BitwiseAnd(columns, Const(g, uint32(checksum.Row-1))))
	ofRows := odd(checksum.RowKey, from(0, rows+1))

	// Unless the position is at the start of a row of the vector, each row here ends in the next row there.
	isInNextRow := across(GreaterOrEqual(columns, Const(g, uint32(checksum.Row))))
	ofRow := Where(isInNextRow, down(Slice(ofRows, AxisRange(1, rows+1))), down(Slice(ofRows, AxisRange(0, rows))))
	return Mul(across(ofColumns), ofRow)
}

// bitsOf returns the bits of each element as a uint64.
func bitsOf(x *Node) *Node {
	switch x.DType() {
	case dtypes.Float32:
		return ConvertDType(Bitcast(x, dtypes.Uint32), dtypes.Uint64)
	case dtypes.BFloat16, dtypes.Float16:
		return ConvertDType(Bitcast(x, dtypes.Uint16), dtypes.Uint64)
	default:
		return Bitcast(ConvertDType(x, dtypes.Int64), dtypes.Uint64)
	}
}

// inRows pads x with zeros, and reshapes it to [rows, checksum.Row].
func inRows(x *Node, rows int) *Node {
	if missing := rows*checksum.Row - x.Shape().Size(); missing > 0 {
		x = Concatenate([]*Node{Reshape(x, -1), Zeros(x.Graph(), shapes.Make(x.DType(), missing))}, 0)
	}
	return Reshape(x, rows, checksum.Row)
}
