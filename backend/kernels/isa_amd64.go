//go:build cgo && linux

package kernels

// #include "kernels.h"
import "C"

import "golang.org/x/sys/cpu"

var hasAVX2 = cpu.X86.HasAVX2 && cpu.X86.HasFMA

// all lists the instruction sets with kernels, the fastest first.
var all = []ISA{
	{Name: "avx512", available: hasAVX2 && cpu.X86.HasAVX512F, kernels: avx512Kernels()},
	{Name: "avx2", available: hasAVX2, kernels: &C.carillon_avx2},
}

func avx512Kernels() *C.kernels {
	if cpu.X86.HasAVX512BW && cpu.X86.HasAVX512VNNI {
		return &C.carillon_avx512_vnni
	}
	return &C.carillon_avx512
}
