//go:build cgo && linux

// The kernels for AVX-512.
#define USE_AVX512

#include "attention.h"
#include "product.h"
#include "sum.h"

const kernels carillon_avx512 = {
	multiply, carillon_pack_integers_avx2, carillon_multiply_integers_avx2, add_up, carillon_expand_avx2, attend, attend_backward,
};

// The integer kernels need VNNI, which multiplies pairs and adds them in one instruction.
#undef TARGET
#define TARGET __attribute__((target(AVX512 ",avx512bw,avx512vnni")))

#include "integers.h"

const kernels carillon_avx512_vnni = {multiply, pack_integers, multiply_integers, add_up, carillon_expand_avx2, attend, attend_backward};
