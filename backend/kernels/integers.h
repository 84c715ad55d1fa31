// The matrix product in 16-bit integers, for any instruction set. doc.go defines its results.
//
// The weights b are rounded and packed once. Their blocks follow each other, and each consists of panels of LINE columns. A panel
// has the columns' scales, and then their pairs of terms.
#pragma once

#include "product.h"

enum { NORM = 46000, CHUNK_ROWS = 40 * ROWS, ROW_PAIRS = MAX_DEPTH / 2 };

static_assert(CHUNK_ROWS * ROW_PAIRS <= MAX_BLOCK);
static_assert(PACKED_COLUMNS % COLUMNS == 0);

// Rounding adds at most sqrt(MAX_DEPTH) / 2 to a block's norm. By the Cauchy-Schwarz inequality, no sum of products can then overflow.
static_assert(MAX_DEPTH <= 20 * 20 && (NORM + 11L) * (NORM + 11L) <= INT32_MAX);

// bits_of returns the bits of a float.
INLINE uint32_t bits_of(float x) {
	uint32_t bits;
	memcpy(&bits, &x, sizeof bits);
	return bits;
}

// scale_of returns the scale of a block of n floats, which is a multiple of LINE. If one of them is not finite, neither is the scale.
INLINE float scale_of(const float *x, long n) {
	double squares[LINE] = {};
	for (long i = 0; i < n; i += LINE) {
		_Pragma("GCC unroll 1")
		for (int j = 0; j < LINE; j++) {
			squares[j] += (double)x[i + j] * x[i + j]; // The product is exact, so it does not matter if it is fused.
		}
	}
	for (int half = LINE / 2; half > 0; half /= 2) {
		for (int j = 0; j < half; j++) {
			squares[j] += squares[j + half];
		}
	}

	// Without their signs, floats have the order of their bits.
	uint32_t bits = bits_of(0x1p-100F);
	for (long i = 0; i < n; i++) {
		const uint32_t magnitude = bits_of(x[i]) & INT32_MAX;
		bits = magnitude > bits ? magnitude : bits;
	}
	float largest;
	memcpy(&largest, &bits, sizeof largest);

	const float by_norm = (float)(__builtin_sqrt(squares[0]) / NORM);
	const float by_largest = largest / INT16_MAX;
	return by_norm < by_largest ? by_largest : by_norm;
}

// round_whole rounds a block of floats to integers, and returns their scale.
TARGET static float round_whole(int16_t *restrict to, const float *restrict x, long depth) {
	const float scale = scale_of(x, depth);
	const float factor = 1 / scale;
	for (long i = 0; i < depth; i++) {
		// A float of this size has no fraction, so its last bits are the rounded product.
		to[i] = (int16_t)bits_of(__builtin_fmaf(x[i], factor, 0x1.8p23F));
	}
	return scale;
}

// round_block is round_whole for n floats that are a stride apart. Zeros fill the block.
TARGET static float round_block(int16_t *to, long depth, const float *x, long n, long stride) {
	if (stride == 1 && n == depth) {
		return round_whole(to, x, depth);
	}

	float copy[MAX_DEPTH] = {};
	for (long i = 0; i < n; i++) {
		copy[i] = x[i * stride];
	}
	return round_whole(to, copy, depth);
}

// panel_size returns the number of int32 in a panel.
INLINE long panel_size(const product *p) {
	return (1 + p->depth / 2) * LINE;
}

// panel_offset returns where the panel begins that has column n of the block from term k on.
INLINE long panel_offset(const product *p, long k, long n) {
	const long columns = divide_up(p->n, PACKED_COLUMNS) * PACKED_COLUMNS;
	return (k / p->depth * columns + n) / LINE * panel_size(p);
}

// pack_integers writes the packed form of columns [from, to) of b to c. The last columns are followed by zeros.
TARGET static void pack_integers(const product *p, long from, long to, float *scratch) {
	int16_t *terms = (int16_t *)scratch;

	for (long k = 0; k < p->k; k += p->depth) {
		for (long n = from; n < divide_up(to, PACKED_COLUMNS) * PACKED_COLUMNS; n++) {
			const long count = n < to ? least(p->depth, p->k - k) : 0;
			float *column = p->c + panel_offset(p, k, n) + n % LINE;

			column[0] = round_block(terms, p->depth, p->b + k * p->bk + least(n, to - 1) * p->bn, count, p->bk);
			for (long i = 0; i < p->depth / 2; i++) {
				memcpy(column + (1 + i) * LINE, terms + 2 * i, sizeof(float));
			}
		}
	}
}

// integer_tile is ROWS rounded rows of a, the panels of COLUMNS columns, and the part of c that their product is added to.
typedef struct {
	const int16_t *a;
	const float *scales, *panels;
	const float *ahead; // the weights to prefetch, one cache line for each pair of terms
	float *c;
	long pairs, panel_size, cm;
	long rows, columns; // how many of them c has
	bool first;         // whether the sums start at zero, instead of at the values in c
} integer_tile;

// in_panels returns where vector v of a tile's row lies in the tile's panels.
INLINE const float *in_panels(const integer_tile *t, long v) {
	return t->panels + v * WIDTH / LINE * t->panel_size + v * WIDTH % LINE;
}

// sum_pairs computes a tile's integer sums. It is a function of its own, so that nothing else takes a register.
TARGET static __attribute__((noinline)) void sum_pairs(ivec sums[ROWS][VECTORS], const integer_tile *t) {
	ivec s[ROWS][VECTORS];
	FOR_EACH_SUM (r, ROWS, v, VECTORS) {
		s[r][v] = broadcast_pair(0);
	}

	for (long i = 0; i < t->pairs; i++) {
		__builtin_prefetch(t->ahead + i * LINE, 0, 2);

		FOR_EACH_SUM (r, ROWS, v, VECTORS) {
			int32_t pair;
			memcpy(&pair, t->a + 2 * ((long)r * ROW_PAIRS + i), sizeof pair);
			s[r][v] = dot_pairs(s[r][v], broadcast_pair(pair), load_pairs(in_panels(t, v) + (1 + i) * LINE));
		}
	}

	FOR_EACH_SUM (r, ROWS, v, VECTORS) {
		sums[r][v] = s[r][v];
	}
}

// multiply_integer_tile adds a tile's terms to c.
INLINE void multiply_integer_tile(const integer_tile *t) {
	for (long r = 0; r < t->rows; r++) {
		for (long j = 0; j < COLUMNS; j += LINE) {
			__builtin_prefetch(t->c + r * t->cm + j, 1);
		}
	}

	ivec sums[ROWS][VECTORS];
	sum_pairs(sums, t);

	for (long v = 0; v * WIDTH < t->columns; v++) {
		const vec column_scales = load(in_panels(t, v), WIDTH);
		const long floats = t->columns - v * WIDTH;

		for (long r = 0; r < t->rows; r++) {
			float *c = t->c + r * t->cm + v * WIDTH;
			const vec before = t->first ? broadcast(0) : load(c, floats);
			store(c, fused(to_floats(sums[r][v]), broadcast(t->scales[r]) * column_scales, before), floats);
		}
	}
}

// multiply_integer_block adds the block from term k on to columns [from, to) of c. p has at most CHUNK_ROWS rows.
TARGET static void multiply_integer_block(const product *p, long k, long from, long to, int16_t *rounded) {
	float scales[CHUNK_ROWS];
	const long terms = least(p->depth, p->k - k);
	for (long m = 0; m < p->m; m++) {
		scales[m] = round_block(rounded + m * MAX_DEPTH, p->depth, p->a + m * p->am + k, terms, 1);
	}

	for (long n = from; n < to; n += COLUMNS) {
		const float *panels = p->b + panel_offset(p, k, n);

		for (long m = 0; m < p->m; m += ROWS) {
			// The first tiles prefetch one of the next panels each. The last tile may compute rows that it does not store.
			const long ahead = COLUMNS / LINE + least(m / ROWS, COLUMNS / LINE - 1);
			multiply_integer_tile(&(integer_tile){
				.a = rounded + m * MAX_DEPTH,
				.scales = scales + m,
				.panels = panels,
				.ahead = panels + ahead * panel_size(p),
				.c = p->c + m * p->n + n,
				.pairs = divide_up(terms, 2),
				.panel_size = panel_size(p),
				.cm = p->n,
				.rows = least(ROWS, p->m - m),
				.columns = least(COLUMNS, to - n),
				.first = k == 0,
			});
		}
	}
}

// multiply_integers computes columns [from, to) of c, for a packed b. from is a multiple of PACKED_COLUMNS.
TARGET static void multiply_integers(const product *p, long from, long to, float *scratch) {
	const long rows = divide_up(divide_up(p->m, divide_up(p->m, CHUNK_ROWS)), ROWS) * ROWS;

	for (long m = 0; m < p->m; m += rows) {
		product chunk = *p;
		chunk.a += m * p->am;
		chunk.c += m * p->n;
		chunk.m = least(rows, p->m - m);

		for (long k = 0; k < p->k; k += p->depth) {
			multiply_integer_block(&chunk, k, from, to, (int16_t *)scratch);
		}
	}
}
