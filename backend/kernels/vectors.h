// The vector operations in which the kernels are written. The header of each instruction set defines:
//
//	TARGET                the attribute that allows its instructions
//	vec, WIDTH            a vector of WIDTH floats
//	VECTORS               how many vectors a row of a tile has; ROWS such rows must fit into the registers
//	broadcast, fused      a float in all lanes; a·b + c, rounded once
//	load, store           the first n floats of a vector, for any n
//	load_quads            WIDTH/4 groups of four floats, a stride apart
//	zip_low, zip_high     within each group of four: a0 b0 a1 b1; a2 b2 a3 b3
//
//	ivec                  a vector of WIDTH int32, each of which is a sum, or a pair of int16
//	broadcast_pair        one pair in all lanes
//	load_pairs            WIDTH pairs
//	dot_pairs             s + a0·b0 + a1·b1 in each lane
//	to_floats             each sum, rounded to a float
#pragma once

#ifdef __aarch64__
#include "neon_arm64.h"
#elif defined(USE_AVX512)
#include "avx512_amd64.h"
#else
#include "avx2_amd64.h"
#endif
