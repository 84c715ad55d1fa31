//go:build cgo && linux && (amd64 || arm64)

package kernels

// The kernels are compiled as C23, which older cross compilers know only as gnu2x.

// #cgo CFLAGS: -std=gnu2x -O3 -fno-fast-math
// #cgo LDFLAGS: -lm
// #include "kernels.h"
import "C"

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"unsafe"
)

// MaxISAEnv is the environment variable that names the best instruction set that the kernels may use. For example,
// "avx2" disables AVX-512. It affects only the speed, never the results.
const MaxISAEnv = "CARILLON_MAX_ISA"

// An ISA is an instruction set and its kernels.
type ISA struct {
	Name      string
	available bool // whether this processor supports the instruction set
	kernels   *C.kernels
}

// Best returns the fastest kernels that this processor has and MaxISAEnv allows. It returns nil for a
// processor that has none: x86-64 without AVX2 and FMA.
func Best() (*ISA, error) {
	allowed := all
	if limit := os.Getenv(MaxISAEnv); limit != "" {
		i := slices.IndexFunc(all, func(isa ISA) bool { return isa.Name == limit })
		if i < 0 {
			return nil, fmt.Errorf("%s is %q; expected one of %v", MaxISAEnv, limit, all)
		}
		allowed = all[i:]
	}

	if i := slices.IndexFunc(allowed, func(isa ISA) bool { return isa.available }); i >= 0 {
		return &allowed[i], nil
	}
	return nil, nil
}

func (isa ISA) String() string { return isa.Name }

// Use switches the whole process to the kernels of this instruction set. It may be called while XLA programs run.
func (isa ISA) Use() { C.carillon_use(isa.kernels) }

// Available returns the names of the instruction sets that this processor has, the fastest first.
func Available() (names []string) {
	for _, isa := range all {
		if isa.available {
			names = append(names, isa.Name)
		}
	}
	return names
}

// Register registers the kernels as custom calls with a plugin's PJRT_Api. Calls must not overlap.
func Register(api unsafe.Pointer) error {
	if C.carillon_register(api) == 0 {
		return errors.New("the plugin rejects custom calls")
	}
	return nil
}

// AddBatches adds change, such as 1 or -1, to the count of batches that this process is computing. Each batch
// occupies one thread, so the matmul kernel uses the count to work out how many idle threads can help it.
func AddBatches(change int) { C.carillon_count(C.long(change)) }

// A Call describes an XLA custom call to one of the kernels. Its operands are in row-major order, and Sizes is
// passed to the kernel as the call's only attribute.
type Call struct {
	Target string
	Sizes  []int
}

// MatMul returns the call for c [batch, m, n] = a·b. a is [batch, m, k], or if transposed [batch, k, m];
// b is [batch, k, n], or if transposed [batch, n, k]. All sizes are at least 1.
func MatMul(batch, m, n, k int, aTransposed, bTransposed bool) Call {
	// These are the strides of a along m and k, and of b along k and n.
	am, ak := k, 1
	if aTransposed {
		am, ak = 1, m
	}
	bk, bn := n, 1
	if bTransposed {
		bk, bn = 1, k
	}

	return Call{Target: "carillon_product", Sizes: []int{batch, m, n, k, am, ak, bk, bn}}
}

// GroupedMatMul returns the call for c [m, n], in which each group of the rows of a [m, k] is multiplied by its matrix in b
// [groups, k, n], or if transposed [groups, n, k]. The last operand, int32 [groups], has the row after each group's last. Later rows
// of c are 0. The three operands of Expansion may stand for b, if its last axis has whole blocks.
func GroupedMatMul(groups, m, n, k int, bTransposed bool) Call {
	call := MatMul(groups, m, n, k, false, bTransposed)
	call.Sizes = append(call.Sizes, 0)
	return call
}

// GroupedWeightGradient returns the call for c [groups, m, n], which has aᵀ·b for each group of the rows of a [k, m] and b [k, n]. The
// last operand is that of GroupedMatMul.
func GroupedWeightGradient(groups, m, n, k int) Call {
	call := MatMul(groups, m, n, k, true, false)
	call.Sizes = append(call.Sizes, 1)
	return call
}

// Packing returns the call that rounds b [k, n], or if transposed [n, k], to the int32 [PackedSize(n, k)] that IntegerMatMul reads.
func Packing(n, k int, bTransposed bool) Call {
	sizes := MatMul(1, 1, n, k, false, bTransposed).Sizes
	return Call{Target: "carillon_packing", Sizes: append(sizes, blockDepth(k))}
}

// IntegerMatMul returns the call for c [m, n] = a·b in 16-bit integers. a is float32 [m, k], and b is the result of Packing.
func IntegerMatMul(m, n, k int) Call {
	sizes := MatMul(1, m, n, k, false, false).Sizes
	return Call{Target: "carillon_integer_product", Sizes: append(sizes, blockDepth(k))}
}

// AttentionSizes are the sizes of Attention's operands.
type AttentionSizes struct {
	Rows, Heads, KeyHeads, Queries, Keys, Width int

	Window int // a query sees only keys whose position differs from its own by less; 0: no window
}

func (s AttentionSizes) list() []int {
	return []int{s.Rows, s.Heads, s.KeyHeads, s.Queries, s.Keys, s.Width, cmp.Or(s.Window, math.MaxInt32)}
}

// Attention returns the call for softmax(q·kᵀ)·v, of the shape of q, and for the statistics [Rows, Heads, 2, Queries] that its gradient
// needs. Its operands are q [Rows, Heads, Queries, Width], k and v [Rows, KeyHeads, Keys, Width], and the visibility.
//
// The visibility, int32 [Rows, 3, Keys], has for each key the first query that sees it, the query after the last, and its position. The
// queries have the positions of the last keys.
func Attention(s AttentionSizes) Call { return Call{Target: "carillon_attention", Sizes: s.list()} }

// AttentionGradient returns the call for the gradients of q, k and v. Those of k and v are [Rows, Heads, Keys, Width]: query heads that
// share a key head have their own. Its operands are those of Attention, its two results, and the gradient of the first.
func AttentionGradient(s AttentionSizes) Call {
	return Call{Target: "carillon_attention_gradient", Sizes: s.list()}
}

// Sum returns the call for y [outer, inner], the sum of x [outer, k, inner] over its middle axis.
func Sum(outer, k, inner int) Call {
	return Call{Target: "carillon_sum", Sizes: []int{outer, k, inner}}
}

// Expansion returns the call that dequantizes 4-bit weights to y [blocks, 64]. Its operands are codes uint8
// [blocks, 32], scales [blocks] and levels [16]. The low and the high half of a block's byte i are indices into
// levels. Multiplied by the block's scale, those levels give elements i and i+32.
func Expansion(blocks int) Call { return Call{Target: "carillon_expansion", Sizes: []int{blocks}} }
