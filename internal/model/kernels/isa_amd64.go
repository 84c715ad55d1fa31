//go:build cgo && linux

package kernels

// #include "kernels.h"
import "C"

import "golang.org/x/sys/cpu"

var hasAVX2 = cpu.X86.HasAVX2 && cpu.X86.HasFMA

// all has the fastest first.
var all = []ISA{
	{"avx512", hasAVX2 && cpu.X86.HasAVX512F, &C.carillon_avx512},
	{"avx2", hasAVX2, &C.carillon_avx2},
}
