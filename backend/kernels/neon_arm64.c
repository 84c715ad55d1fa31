//go:build cgo && linux

// The kernels for Arm's NEON: 32 registers of 4 floats. product.h explains these names.
#include <arm_neon.h>

#include "kernels.h"

#define TARGET
#define INLINE static inline __attribute__((always_inline))

typedef float32x4_t vec;
enum { WIDTH = 4, VECTORS = 4 };

#define broadcast vdupq_n_f32
#define zip_low vzip1q_f32
#define zip_high vzip2q_f32

INLINE vec fused(vec a, vec b, vec c) {
	return vfmaq_f32(c, a, b);
}

INLINE vec load(const float *p, long n) {
	return n >= WIDTH ? vld1q_f32(p) : (vec){p[0], n > 1 ? p[1] : 0, n > 2 ? p[2] : 0, 0};
}

INLINE void store(float *p, vec x, long n) {
	if (n >= WIDTH) {
		vst1q_f32(p, x);
	} else {
		for (long i = 0; i < n; i++) {
			p[i] = x[i];
		}
	}
}

INLINE vec load_quads(const float *p, long stride) {
	return vld1q_f32(p);
}

#include "product.h"
#include "sum.h"

static void expand(const expansion *e) {
	for (long b = 0; b < e->blocks; b++) {
		for (long i = 0; i < 64; i++) {
			const unsigned char byte = e->codes[32 * b + i % 32];
			const int code = i < 32 ? byte & 15 : byte >> 4;
			e->y[64 * b + i] = e->levels[code] * e->scales[b];
		}
	}
}

const kernels carillon_neon = {multiply, add_up, expand};
