// The matrix product, for any instruction set.
//
// A vector holds neighbouring columns of c, never terms of one sum, so its width changes no bit.
//
// The method is that of Goto and van de Geijn (2008, https://doi.org/10.1145/1356052.1356053): copy a
// block of b into panels of COLUMNS columns, and multiply each panel with ROWS rows of a at a time, with
// their sums in registers. A lane has few rows, so the time goes into fetching b, the weights. They are
// read once, where they lie, and the next block is prefetched while this one is multiplied.
#pragma once

#include "kernels.h"
#include "vectors.h"

enum { ROWS = 6, COLUMNS = VECTORS * WIDTH, LINE = 16 /* floats in a cache line */ };
enum { FEW_ROWS = 192, SHALLOW = 64, SMALL_BLOCK = 24 * 1024 }; // see block_size
enum { MIN_INTERVAL = 8 };                                      // see prefetcher_of
enum { SWAPPED_ROWS = 64, SWAPPED_DEPTH = 256 };                // see multiply_swapped

#ifdef __clang__
#define UNROLL _Pragma("clang loop unroll(full)")
#else
#define UNROLL _Pragma("GCC unroll 8")
#endif

INLINE long least(long a, long b) {
	return a < b ? a : b;
}

INLINE long divide_up(long a, long b) {
	return (a + b - 1) / b;
}

// block is depth rows and width columns of b, from row k and column n on.
typedef struct {
	long k, n, depth, width;
} block;

// prefetcher walks over runs of floats that are a stride apart, pace cache lines at a time. A tile calls it
// once for every interval terms of its sums.
typedef struct {
	const float *run;
	long runs, length, stride, pace, interval, at;
} prefetcher;

INLINE void prefetch(prefetcher *f) {
	for (long i = 0; i < f->pace && f->runs > 0; i++) {
		__builtin_prefetch(f->run + f->at, 0, 2);

		f->at += LINE;
		if (f->at >= f->length) {
			f->at = 0;
			f->run += f->stride;
			f->runs--;
		}
	}
}

// prefetcher_of returns a prefetcher that covers the next block while the current one is multiplied.
INLINE prefetcher prefetcher_of(const product *p, block current, block next) {
	prefetcher f = {.run = p->b + next.k * p->bk + next.n * p->bn, .runs = next.depth, .length = next.width, .stride = p->bk};
	if (p->bn != 1) {
		f.runs = next.width;
		f.length = next.depth;
		f.stride = p->bn;
	}

	// Each call interrupts the multiplication. The more tiles share a block, the less often each of them has to call.
	const long tiles = divide_up(p->m, ROWS);
	f.interval = 2 * tiles > MIN_INTERVAL ? 2 * tiles : MIN_INTERVAL;

	const long calls = tiles * divide_up(current.width, COLUMNS) * divide_up(current.depth, f.interval);
	f.pace = divide_up(f.runs * divide_up(f.length, LINE), calls);
	return f;
}

// transpose reads four floats from each of WIDTH rows, and returns them as four vectors.
INLINE void transpose(vec out[4], const float *rows, long stride) {
	vec x[4];
	UNROLL
	for (int i = 0; i < 4; i++) {
		x[i] = load_quads(rows + i * stride, 4 * stride);
	}

	vec a = zip_low(x[0], x[2]);
	vec b = zip_high(x[0], x[2]);
	vec c = zip_low(x[1], x[3]);
	vec d = zip_high(x[1], x[3]);

	out[0] = zip_low(a, c);
	out[1] = zip_high(a, c);
	out[2] = zip_low(b, d);
	out[3] = zip_high(b, d);
}

// pack_transposed copies up to WIDTH columns into a panel, if each lies in memory as a row.
INLINE void pack_transposed(float *to, const float *from, long stride, long depth, long columns) {
	long k = 0;
	for (vec x[4]; columns >= WIDTH && k + 4 <= depth; k += 4) {
		transpose(x, from + k, stride);
		UNROLL
		for (int i = 0; i < 4; i++) {
			store(to + (k + i) * COLUMNS, x[i], WIDTH);
		}
	}

	// Copy the rest one float at a time, and pad missing columns with zeros.
	for (; k < depth; k++) {
		store(to + k * COLUMNS, broadcast(0), WIDTH);
		for (long j = 0; j < least(columns, WIDTH); j++) {
			to[k * COLUMNS + j] = from[j * stride + k];
		}
	}
}

// panel_column returns the address of column j's first float in the panels.
INLINE float *panel_column(float *panels, long depth, unsigned long j) {
	return panels + j / COLUMNS * COLUMNS * depth + j % COLUMNS;
}

// pack copies a block into panels [width / COLUMNS, depth, COLUMNS].
TARGET static void pack(float *panels, const product *p, block b) {
	const float *from = p->b + b.k * p->bk + b.n * p->bn;
	const long bk = p->bk, bn = p->bn;

	if (bn != 1) {
		for (long j = 0; j < b.width; j += WIDTH) {
			pack_transposed(panel_column(panels, b.depth, j), from + j * bn, bn, b.depth, b.width - j);
		}
	} else {
		for (long k = 0; k < b.depth; k++) {
			for (long j = 0; j < b.width; j += WIDTH) {
				store(panel_column(panels, b.depth, j) + k * COLUMNS, load(from + k * bk + j, b.width - j), WIDTH);
			}
		}
	}
}

// tile is some rows of a, a panel, and the part of c that their product is added to.
typedef struct {
	const float *a, *panel;
	float *c;
	long am, ak, bk, cm; // strides
	long depth, columns;
	int first; // whether the sums start at zero, instead of at the values in c
} tile;

// floats_in returns how many of a tile's columns are in vector v of a row. Only the last vector may be partly filled.
INLINE long floats_in(int v, int vectors, long columns) {
	return v < vectors - 1 ? WIDTH : columns - v * WIDTH;
}

// FOR_EACH_SUM loops over the rows r and the vectors v of a tile.
// clang-format off
#define FOR_EACH_SUM(r, rows, v, vectors) \
	UNROLL for (int r = 0; r < rows; r++) \
		UNROLL for (int v = 0; v < vectors; v++)
// clang-format on

// multiply_tile adds a tile's terms to c. It is compiled for each number of rows and vectors, so that s stays in registers.
INLINE void multiply_tile(const int rows, const int vectors, const tile t, prefetcher *next) {
	vec s[ROWS][VECTORS];
	prefetcher f = *next;
	const float *a = t.a;
	const float *b = t.panel;

	FOR_EACH_SUM (r, rows, v, vectors) {
		s[r][v] = t.first ? broadcast(0) : load(t.c + r * t.cm + v * WIDTH, floats_in(v, vectors, t.columns));
	}

	for (long k = 0; k < t.depth;) {
		prefetch(&f);

		for (long end = least(k + f.interval, t.depth); k < end; k++) {
			FOR_EACH_SUM (r, rows, v, vectors) {
				s[r][v] = fused(broadcast(a[r * t.am]), load(b + v * WIDTH, WIDTH), s[r][v]);
			}
			a += t.ak;
			b += t.bk;
		}
	}

	FOR_EACH_SUM (r, rows, v, vectors) {
		store(t.c + r * t.cm + v * WIDTH, s[r][v], floats_in(v, vectors, t.columns));
	}
	*next = f;
}

// multiply_any_tile calls the version of multiply_tile that was compiled for the size of the tile.
TARGET static __attribute__((noinline)) void multiply_any_tile(long rows, const tile *t, prefetcher *next) {
#define CASE(R, V)                         \
	case R * 4 + V:                        \
		if (V <= VECTORS)                  \
			multiply_tile(R, V, *t, next); \
		break;
#define CASES(R) CASE(R, 1) CASE(R, 2) CASE(R, 3) CASE(R, 4)
	switch (rows * 4 + divide_up(t->columns, WIDTH)) {
		CASES(1)
		CASES(2)
		CASES(3)
		CASES(4)
		CASES(5)
		CASES(6)
	}
}

// pack_rows copies the rows of a tile if they lie in memory as columns. Otherwise each term would be in another page.
INLINE void pack_rows(tile *t, long rows, float *to) {
	for (long k = 0; k < t->depth; k++) {
		for (long r = 0; r < rows; r += WIDTH) {
			store(to + k * 8 + r, load(t->a + k * t->ak + r, rows - r), least(WIDTH, 8));
		}
	}

	t->a = to;
	t->ak = 8;
}

// multiply_block adds a block's terms to c. The rows are spread evenly over the tiles.
TARGET static void multiply_block(const product *p, block b, block next, float *scratch) {
	long tiles = divide_up(p->m, ROWS);
	prefetcher f = prefetcher_of(p, b, next);

	const int in_place = tiles == 1 && p->bn == 1 && b.width % WIDTH == 0; // a copy would be read only once
	if (!in_place) {
		pack(scratch, p, b);
	}

	for (long m = 0, rows; m < p->m; m += rows, tiles--) {
		rows = p->m - m > (ROWS - 1) * tiles ? ROWS : divide_up(p->m - m, tiles);
		tile t = {
			.a = p->a + m * p->am + b.k * p->ak,
			.am = p->am,
			.ak = p->ak,
			.bk = in_place ? p->bk : COLUMNS,
			.cm = p->n,
			.depth = b.depth,
			.first = b.k == 0,
		};
		if (p->ak != 1 && b.width > COLUMNS) {
			pack_rows(&t, rows, scratch + MAX_BLOCK);
		}

		for (long j = 0; j < b.width; j += COLUMNS) {
			t.panel = in_place ? p->b + b.k * p->bk + b.n + j : scratch + j * b.depth;
			t.c = p->c + m * p->n + b.n + j;
			t.columns = least(COLUMNS, b.width - j);
			multiply_any_tile(rows, &t, &f);
		}
	}
}

// block_size returns the largest block. With many rows it fills the second-level cache, so that a is read
// few times. With few rows it is smaller, and long in the direction in which b lies in memory.
INLINE block block_size(const product *p) {
	const int many = p->m > FEW_ROWS;
	long depth = many || p->bn != 1 ? MAX_DEPTH : SHALLOW;
	const long floats = many ? MAX_BLOCK : SMALL_BLOCK;

	// Divide the terms evenly among the blocks, in whole cache lines.
	depth = divide_up(divide_up(p->k, divide_up(p->k, depth)), LINE) * LINE;
	return (block){.depth = depth, .width = divide_up(floats / depth - COLUMNS + 1, COLUMNS) * COLUMNS};
}

// next_block returns the block that follows b in memory, within columns [from, to). After the last, it is empty.
INLINE block next_block(const product *p, block b, block size, long from, long to) {
	if (p->bn == 1 && p->m <= FEW_ROWS) {
		b.n += b.width;
		if (b.n == to) {
			b.n = from;
			b.k += b.depth;
		}
	} else {
		b.k += b.depth;
		if (b.k == p->k) {
			b.k = 0;
			b.n += b.width;
		}
	}

	b.depth = least(size.depth, p->k - b.k);
	b.width = least(size.width, to - b.n);
	return b;
}

// multiply_few computes WIDTH columns for all rows of a, if they lie in memory as rows. This is a step of
// generation, which is as fast as b can be read, so nothing is copied.
INLINE void multiply_few(const int rows, const product *p, long n) {
	const float *b = p->b + n * p->bn;
	vec s[ROWS];
	UNROLL
	for (int r = 0; r < rows; r++) {
		s[r] = broadcast(0);
	}

	for (long k = 0; k < p->k; k += 4) {
		UNROLL
		for (int i = 0; i < 4 * WIDTH; i += LINE) {
			__builtin_prefetch(b + WIDTH * p->bn + k * WIDTH + i, 0, 2);
		}

		vec x[4];
		transpose(x, b + k, p->bn);
		FOR_EACH_SUM (i, 4, r, rows) {
			s[r] = fused(broadcast(p->a[r * p->am + k + i]), x[i], s[r]);
		}
	}

	UNROLL
	for (int r = 0; r < rows; r++) {
		store(p->c + r * p->n + n, s[r], WIDTH);
	}
}

// multiply_any_few calls the version of multiply_few that was compiled for the number of rows.
TARGET static void multiply_any_few(const product *p, long n) {
#define FEW(R)                 \
	case R:                    \
		multiply_few(R, p, n); \
		break;
	switch (p->m) {
		FEW(1)
		FEW(2)
		FEW(3)
		FEW(4)
		FEW(5)
		FEW(6)
	}
}

// multiply_swapped computes columns [from, to) of c as cᵀ = bᵀ·aᵀ, if they lie in memory as rows. It copies a into panels instead of b,
// which is less work if a has few rows. In exchange it transposes c, so the sums must have many terms.
TARGET static void multiply_swapped(const product *p, long from, long to, float *scratch) {
	const product swapped = {.b = p->a, .bk = p->ak, .bn = p->am};
	const long depth = MAX_BLOCK / (divide_up(p->m, COLUMNS) * COLUMNS);
	float sums[ROWS][COLUMNS];

	for (long k = 0; k < p->k; k += depth) {
		const block b = {.k = k, .depth = least(depth, p->k - k), .width = p->m};
		pack(scratch, &swapped, b);

		for (long n = from; n < to; n += ROWS) {
			const long rows = least(ROWS, to - n);
			tile t = {
				.a = p->b + n * p->bn + k,
				.c = sums[0],
				.am = p->bn,
				.ak = 1,
				.bk = COLUMNS,
				.cm = COLUMNS,
				.depth = b.depth,
				.first = k == 0,
			};
			prefetcher f = {
				.run = t.a + ROWS * p->bn,
				.runs = least(ROWS, to - n - rows),
				.length = b.depth,
				.stride = p->bn,
				.pace = divide_up(ROWS, divide_up(p->m, COLUMNS)),
				.interval = LINE,
			};

			for (long m = 0; m < p->m; m += COLUMNS) {
				float *c = p->c + m * p->n + n;
				t.panel = scratch + m * b.depth;
				t.columns = least(COLUMNS, p->m - m);

				for (long j = 0; j < t.columns && !t.first; j++) {
					for (long r = 0; r < rows; r++) {
						sums[r][j] = c[j * p->n + r];
					}
				}
				multiply_any_tile(rows, &t, &f);
				for (long j = 0; j < t.columns; j++) {
					for (long r = 0; r < rows; r++) {
						c[j * p->n + r] = sums[r][j];
					}
				}
			}
		}
	}
}

// multiply computes columns [from, to) of c.
TARGET static void multiply(const product *p, long from, long to, float *scratch) {
	if (p->m <= ROWS && p->ak == 1 && p->bn != 1 && p->k % 4 == 0) {
		for (; from + WIDTH <= to; from += WIDTH) {
			multiply_any_few(p, from);
		}
	}

	if (p->bn != 1 && p->m > ROWS && p->m <= SWAPPED_ROWS && p->k >= SWAPPED_DEPTH && to - from > p->m) {
		multiply_swapped(p, from, to, scratch);
		return;
	}

	const block size = block_size(p);
	block b = {.n = from, .depth = least(size.depth, p->k), .width = least(size.width, to - from)};
	while (b.depth > 0 && b.width > 0) {
		const block next = next_block(p, b, size, from, to);
		multiply_block(p, b, next, scratch);
		b = next;
	}
}
