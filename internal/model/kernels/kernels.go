//go:build cgo && linux && (amd64 || arm64)

package kernels

// #cgo CFLAGS: -O3 -fno-fast-math
// #include "kernels.h"
import "C"

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"unsafe"
)

// MaxISAEnv is the environment variable that keeps the kernels from using an instruction set, such as AVX-512
// with "avx2". It changes the speed, not the bits.
const MaxISAEnv = "CARILLON_MAX_ISA"

// An ISA is the kernels for an instruction set.
type ISA struct {
	Name      string
	available bool // this processor has it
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

// Use makes all calls in this process use these kernels. It may be called while programs run.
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

// Register makes the calls known to a plugin; api is its PJRT_Api. Call it once in a process.
func Register(api unsafe.Pointer) error {
	if C.carillon_register(api) == 0 {
		return errors.New("the plugin rejects custom calls")
	}
	return nil
}

// Count changes the number of batches that are being computed. They share the threads.
func Count(change int) { C.carillon_count(C.long(change)) }

// A Call is a custom call of XLA with operands in row-major order. Its one attribute is Sizes.
type Call struct {
	Target string
	Sizes  []int
}

// Product returns the call for c [batch, m, n] = a·b. a is [batch, m, k], or if transposed [batch, k, m];
// b is [batch, k, n], or if transposed [batch, n, k]. All sizes are at least 1.
func Product(batch, m, n, k int, aTransposed, bTransposed bool) Call {
	am := k
	ak := 1
	bk := n
	bn := 1
	if aTransposed {
		am = 1
		ak = m
	}
	if bTransposed {
		bk = 1
		bn = k
	}
	return Call{Target: "carillon_product", Sizes: []int{batch, m, n, k, am, ak, bk, bn}}
}

// Sum returns the call for y [outer, inner], the sum of x [outer, k, inner] over its middle axis.
func Sum(outer, k, inner int) Call {
	return Call{Target: "carillon_sum", Sizes: []int{outer, k, inner}}
}

// Expansion returns the call for y [blocks, 64], of codes uint8 [blocks, 32], scales [blocks] and levels [16]. Numbers i
// and i+32 of a block are its scale times the levels that the low and the high half of byte i name.
func Expansion(blocks int) Call { return Call{Target: "carillon_expansion", Sizes: []int{blocks}} }
