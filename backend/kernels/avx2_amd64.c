//go:build cgo && linux

// The kernels for AVX2 with FMA.
#include "attention.h"
#include "integers.h"
#include "product.h"
#include "sum.h"

void carillon_pack_integers_avx2(const product *p, long from, long to, float *scratch) {
	pack_integers(p, from, to, scratch);
}

void carillon_multiply_integers_avx2(const product *p, long from, long to, float *scratch) {
	multiply_integers(p, from, to, scratch);
}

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

const kernels carillon_avx2 = {multiply, pack_integers, multiply_integers, add_up, carillon_expand_avx2, attend, attend_backward};
