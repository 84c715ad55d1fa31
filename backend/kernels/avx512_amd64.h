// The vector operations of AVX-512: 32 registers of 16 floats. vectors.h explains these names.
#pragma once

#include <immintrin.h>

#if __clang_major__ >= 18 && __clang_major__ < 22 // in these versions, zig cc disables the 512-bit registers separately
#define AVX512 "avx512f,evex512"
#else
#define AVX512 "avx512f"
#endif
#define TARGET __attribute__((target(AVX512)))
#define INLINE TARGET static inline __attribute__((always_inline))

typedef __m512 vec;
enum { WIDTH = 16, VECTORS = 4 };

#define broadcast _mm512_set1_ps
#define fused _mm512_fmadd_ps
#define zip_low _mm512_unpacklo_ps
#define zip_high _mm512_unpackhi_ps

INLINE vec load(const float *p, long n) {
	return n >= WIDTH ? _mm512_loadu_ps(p) : _mm512_maskz_loadu_ps((1 << n) - 1, p);
}

INLINE void store(float *p, vec x, long n) {
	n >= WIDTH ? _mm512_storeu_ps(p, x) : _mm512_mask_storeu_ps(p, (1 << n) - 1, x);
}

INLINE vec load_quads(const float *p, long stride) {
	vec x = _mm512_broadcast_f32x4(_mm_loadu_ps(p));
	x = _mm512_mask_broadcast_f32x4(x, 0x00f0, _mm_loadu_ps(p + stride));
	x = _mm512_mask_broadcast_f32x4(x, 0x0f00, _mm_loadu_ps(p + 2 * stride));
	return _mm512_mask_broadcast_f32x4(x, 0xf000, _mm_loadu_ps(p + 3 * stride));
}

typedef __m512i ivec;

#define broadcast_pair _mm512_set1_epi32
#define load_pairs _mm512_loadu_si512
#define dot_pairs _mm512_dpwssd_epi32
#define to_floats _mm512_cvtepi32_ps
