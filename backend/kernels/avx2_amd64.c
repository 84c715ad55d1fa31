//go:build cgo && linux

// The kernels for AVX2 with FMA: 16 registers of 8 floats. product.h explains these names.
#include <immintrin.h>

#include "kernels.h"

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
	return _mm256_cmpgt_epi32(_mm256_set1_epi32(n), _mm256_setr_epi32(0, 1, 2, 3, 4, 5, 6, 7));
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

#include "product.h"
#include "sum.h"

// level returns the one of 16 levels that the low four bits of each code name.
INLINE vec level(vec low, vec high, __m256i code) {
	vec is_high = _mm256_castsi256_ps(_mm256_slli_epi32(code, 28)); // The fourth bit becomes the sign.
	return _mm256_blendv_ps(_mm256_permutevar8x32_ps(low, code), _mm256_permutevar8x32_ps(high, code), is_high);
}

TARGET void carillon_expand_avx2(const expansion *e) {
	for (long b = 0; b < e->blocks; b++) {
		vec scale = broadcast(e->scales[b]);
		vec low = load(e->levels, WIDTH) * scale;
		vec high = load(e->levels + WIDTH, WIDTH) * scale;

		for (long i = 0; i < 32; i += WIDTH) {
			__m256i bytes = _mm256_cvtepu8_epi32(_mm_loadl_epi64((const __m128i *)(e->codes + 32 * b + i)));
			store(e->y + 64 * b + i, level(low, high, bytes), WIDTH);
			store(e->y + 64 * b + 32 + i, level(low, high, _mm256_srli_epi32(bytes, 4)), WIDTH);
		}
	}
}

const kernels carillon_avx2 = {multiply, add_up, carillon_expand_avx2};
