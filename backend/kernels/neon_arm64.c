//go:build cgo && linux

// The kernels for Arm's NEON.
#include "attention.h"
#include "integers.h"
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

const kernels carillon_neon = {multiply, pack_integers, multiply_integers, add_up, expand, attend, attend_backward};
