// The vector operations of Arm's NEON: 32 registers of 4 floats. vectors.h explains these names.
#pragma once

#include <arm_neon.h>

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

typedef int32x4_t ivec;

#define broadcast_pair vdupq_n_s32
#define to_floats vcvtq_f32_s32

INLINE ivec load_pairs(const float *p) {
	return vreinterpretq_s32_f32(vld1q_f32(p));
}

// All lanes of a have the same pair.
INLINE ivec dot_pairs(ivec s, ivec a, ivec b) {
	const int16x8_t pair = vreinterpretq_s16_s32(a);
	s = vmlal_laneq_s16(s, vmovn_s32(b), pair, 0);
	return vmlal_laneq_s16(s, vshrn_n_s32(b, 16), pair, 1);
}
