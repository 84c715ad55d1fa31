//go:build cgo && linux && (amd64 || arm64)

package model

import (
	"crypto/sha256"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/gomlx/core/autodiff"
	. "github.com/gomlx/gomlx/core/graph"
	"github.com/gomlx/gomlx/core/tensors"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/internal/floatbytes"
	"carillon/internal/testtool"
	"carillon/job/rng"
	"carillon/nn"
	"carillon/objectives"
)

// operands are matrices of one shape. x, y and z lie between -8 and 8. wide is finite, and has every exponent and both signs.
type operands struct{ x, y, z, wide *Node }

// operationHashes must match on the same processors as committedHashes. If a model's hash differs on a
// processor, these hashes show which operation is responsible.
var operationHashes = []struct {
	name string
	of   func(operands) *Node
	hash string
}{
	{"add", func(o operands) *Node { return Add(o.x, o.y) }, "5689ba8a22a8"},
	{"multiply", func(o operands) *Node { return Mul(o.x, o.y) }, "cc4e41d35ca8"},
	{"divide", func(o operands) *Node { return Div(o.x, o.y) }, "dac656cdd2f9"},
	{"sqrt", func(o operands) *Node { return Sqrt(Abs(o.wide)) }, "89e8511d7d0d"},
	{"1/sqrt", func(o operands) *Node { return Inverse(Sqrt(Abs(o.x))) }, "4b69897fd501"},
	{"max of rows", func(o operands) *Node { return ReduceMax(o.wide, 1) }, "e144f07a6943"},
	{"sum of rows", func(o operands) *Node { return ReduceSum(o.x, 1) }, "1f61c6202f0f"},
	{"matmul", func(o operands) *Node { return Einsum("ak,bk->ab", o.x, o.y) }, "9e54ffa53182"},
	{"x*z+y", func(o operands) *Node { return Add(Mul(o.x, o.z), o.y) }, "1180a5168c87"},
	{"x-y*z", func(o operands) *Node { return Sub(o.x, Mul(o.y, o.z)) }, "4f7d39833db4"},
	{"-x*x-z", func(o operands) *Node { return Sub(Neg(Mul(o.x, o.x)), o.z) }, "df4a557f12a4"},
	{"exp", func(o operands) *Node { return Exp(o.x) }, "47876956b8f6"},
	{"exp to overflow", func(o operands) *Node { return Exp(MulScalar(o.y, 13)) }, "bf32ef0470e6"},
	{"log", func(o operands) *Node { return Log(Abs(o.wide)) }, "60e82d5a3dda"},
	{"tanh", func(o operands) *Node { return Tanh(o.x) }, "4d4454cb8ecf"},
	{"sigmoid", func(o operands) *Node { return Logistic(o.z) }, "58afff5127c0"},
	{"gelu", func(o operands) *Node { return nn.Activate("gelu", o.x) }, "86ebcbd6c570"},
	{"gelu_new", func(o operands) *Node { return nn.Activate("gelu_new", o.x) }, "62bd045ed999"},
	{"subnormal input", func(o operands) *Node { return MulScalar(o.wide, 3) }, "7fb1f5e48614"},
	{"subnormal result", func(o operands) *Node { return MulScalar(o.wide, 1e-20) }, "b499fff0e121"},
}

// operandValues returns the values of operands. Their sizes are primes, so that vectorized loops have a remainder.
func operandValues() (all []any) {
	const rows, columns = 509, 67
	for k := range uint64(4) {
		key := rng.NewKey(k, rng.ForFingerprint)
		flat := make([]float32, rows*columns)
		for i := range flat {
			bits := key.Uint32(uint64(i))
			flat[i] = float32(int32(bits)) / (1 << 28)
			if k == 3 {
				flat[i] = math.Float32frombits(bits&^(255<<23) | uint32(i%255)<<23)
			}
		}
		all = append(all, tensors.FromFlatDataAndDimensions(flat, rows, columns))
	}
	return all
}

func TestOperationsGiveTheSameBitsOnAllProcessors_XLA(t *testing.T) {
	backendtest.EachCPU(t, "", func(t *testing.T, be *backend.Backend) {
		results := MustNewExec(be.Compute(), func(in []*Node) (out []*Node) {
			for _, op := range operationHashes {
				out = append(out, op.of(operands{in[0], in[1], in[2], in[3]}))
			}
			return out
		}).MustCall(operandValues()...)

		for i, op := range operationHashes {
			result := floatbytes.Of(tensors.MustCopyFlatData[float32](results[i]))
			if got := fmt.Sprintf("%.6x", sha256.Sum256(result)); got != op.hash {
				t.Errorf("%s: hash %s, want %s", op.name, got, op.hash)
			}
		}
	})
}

// Whether LLVM calls the C library's expf depends on the remainder of a loop's length: it did for 67, 32,002 and 128,258.
func TestNoVocabularySizeCallsTheCLibrary_XLA(t *testing.T) {
	testtool.Long(t)
	sizes := []int{2, 3, 32002, 128258}
	for remainder := range 16 {
		sizes = append(sizes, 64+remainder)
	}

	var logits []any
	for _, size := range sizes {
		logits = append(logits, tensors.FromFlatDataAndDimensions(make([]float32, 16*size), 16, size))
	}

	MustNewExec(backendtest.XLA(t).Compute(), func(in []*Node) (out []*Node) {
		for _, x := range in {
			loss := objectives.CrossEntropy(x, ConvertDType(ZerosLike(ReduceMax(x, 1)), dtypes.Int32), nil)
			out = append(out, loss, autodiff.Gradient(loss, x)[0])
		}
		return out
	}).MustCall(logits...)

	if found := backend.MachineDependent(); len(found) > 0 {
		t.Errorf("the losses use %q", slices.Compact(found))
	}
}
