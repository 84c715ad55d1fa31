// The vector operations of AVX2 with FMA: 16 registers of 8 floats. vectors.h explains these names.
#pragma once

#include <immintrin.h>

#define TARGET __attribute__((target("avx2,fma")))
#define INLINE TARGET static inline __attribute__((always_inline))

typedef __m256 vec;
enum { WIDTH = 8, VECTORS = 2 };

#define broadcast _mm256_set1_ps
#define fused _mm256_fmadd_ps
#define zip_low _mm256_unpacklo_ps
#define zip_high _mm256_unpackhi_ps

// first returns the mask of the first n floats.
INLINE __m256i first(long n) {
	return _mm256_cmpgt_epi32(_mm256_set1_epi32((int)n), _mm256_setr_epi32(0, 1, 2, 3, 4, 5, 6, 7));
}

INLINE vec load(const float *p, long n) {
	return n >= WIDTH ? _mm256_loadu_ps(p) : _mm256_maskload_ps(p, first(n));
}

INLINE void store(float *p, vec x, long n) {
	n >= WIDTH ? _mm256_storeu_ps(p, x) : _mm256_maskstore_ps(p, first(n), x);
}

INLINE vec load_quads(const float *p, long stride) {
	return _mm256_insertf128_ps(_mm256_castps128_ps256(_mm_loadu_ps(p)), _mm_loadu_ps(p + stride), 1);
}

typedef __m256i ivec;

#define broadcast_pair _mm256_set1_epi32
#define to_floats _mm256_cvtepi32_ps

INLINE ivec load_pairs(const float *p) {
	return _mm256_castps_si256(_mm256_loadu_ps(p));
}

// The assembly keeps a product next to its addition. A compiler would separate them, and run out of registers.
INLINE ivec dot_pairs(ivec s, ivec a, ivec b) {
	ivec products;
	__asm__("vpmaddwd %3, %2, %1\n\tvpaddd %1, %0, %0" : "+x"(s), "=&x"(products) : "x"(a), "x"(b));
	return s;
}
