// Attention and its gradient, for any instruction set. doc.go defines their results.
//
// The queries of a head are taken QUERIES at a time, with only the keys that one of them may see. The scores are kept transposed, as
// [keys, QUERIES], so a vector holds neighbouring queries, never terms of one sum. The backward pass computes the weights again from
// each query's largest score and sum, as in Dao, 2023 (https://arxiv.org/abs/2307.08691).
#pragma once

#include <float.h>

#include "product.h"

// bits has an int32 for each float of a vec. A comparison sets all of its bits, or none.
typedef int32_t bits __attribute__((vector_size(sizeof(vec))));

// choose returns a where the condition holds, and b elsewhere.
INLINE vec choose(bits condition, vec a, vec b) {
	return (vec)((condition & (bits)a) | (~condition & (bits)b));
}

// exponential returns eˣ for x up to 0, and 0 below -87. Its relative error is under 2e-7.
INLINE vec exponential(vec x) {
	// eˣ is 2ⁿ·eʳ, for the integer n nearest to x/ln 2. A float as large as rounder has no fraction, and so n in its last bits.
	const vec rounder = broadcast(0x1.8p23F);
	const vec shifted = fused(x, broadcast(0x1.715476p0F), rounder);
	const vec n = shifted - rounder;
	const vec r = fused(n, broadcast(0x1.05c61p-29F), fused(n, broadcast(-0x1.62e43p-1F), x));

	// This is the Taylor series of eʳ.
	vec series = broadcast(1.0F / 5040);
	static const float coefficients[] = {1.0F / 720, 1.0F / 120, 1.0F / 24, 1.0F / 6, 1.0F / 2, 1, 1};
	UNROLL
	for (int i = 0; i < 7; i++) {
		series = fused(series, r, broadcast(coefficients[i]));
	}

	const vec power = (vec)((((bits)shifted + 127) & 255) << 23);
	return choose((bits)(x < broadcast(-87)), broadcast(0), series * power);
}

// matrix is a left operand: element (i, j) is at[i·row_stride + j·column_stride].
typedef struct {
	const float *at;
	long row_stride, column_stride;
} matrix;

// multiply_small sets c [m, n] to a [m, k] · b [k, n], or adds that to it. The rows of b and c are a stride apart. It copies nothing, so
// the operands should fit into the cache, and it may read up to a vector beyond b.
TARGET static void multiply_small(float *c, matrix a, const float *b, long m, long n, long k, long stride, bool adds) {
	prefetcher none = {.interval = k};
	tile t = {.am = a.row_stride, .ak = a.column_stride, .bk = stride, .cm = stride, .depth = k, .first = !adds};

	for (long j = 0; j < n; j += COLUMNS) {
		t.panel = b + j;
		t.columns = least(COLUMNS, n - j);

		for (long i = 0; i < m; i += ROWS) {
			t.a = a.at + i * a.row_stride;
			t.c = c + i * stride + j;
			multiply_any_tile(least(ROWS, m - i), &t, &none);
		}
	}
}

// copy_transposed copies from [rows, columns] to [columns, rows].
TARGET static void copy_transposed(float *to, long to_stride, const float *from, long from_stride, long rows, long columns) {
	for (long i = 0; i < rows; i += WIDTH) {
		long j = 0;
		for (vec x[4]; i + WIDTH <= rows && j + 4 <= columns; j += 4) {
			transpose(x, from + i * from_stride + j, from_stride);
			UNROLL
			for (int l = 0; l < 4; l++) {
				store(to + (j + l) * to_stride + i, x[l], WIDTH);
			}
		}

		for (; j < columns; j++) {
			for (long l = i; l < least(rows, i + WIDTH); l++) {
				to[j * to_stride + l] = from[l * from_stride + j];
			}
		}
	}
}

// query_block is up to QUERIES consecutive queries of one head. The columns of its matrices from count on hold arbitrary values, which
// reach no result.
typedef struct {
	const attention *a;
	long from, count;
	long offset;                              // of the first query in q and y
	float *largest, *reciprocal;              // the first query's statistics
	const float *k, *v;                       // those of the head
	const int32_t *firsts, *ends, *positions; // those of the row's keys

	long lowest, highest; // the range of the queries' positions
	bits index[QUERIES / WIDTH], position[QUERIES / WIDTH];
} query_block;

// query_block_at returns the block that begins with a query. The heads are numbered through all rows.
INLINE query_block query_block_at(const attention *a, long head, long from) {
	const long keys = head / (a->heads / a->key_heads) * a->keys * a->width;
	const int32_t *visibility = a->visibility + head / a->heads * 3 * a->keys;

	query_block b = {
		.a = a,
		.from = from,
		.count = least(QUERIES, a->queries - from),
		.offset = (head * a->queries + from) * a->width,
		.largest = a->statistics + 2 * head * a->queries + from,
		.reciprocal = a->statistics + (2 * head + 1) * a->queries + from,
		.k = a->k + keys,
		.v = a->v + keys,
		.firsts = visibility,
		.ends = visibility + a->keys,
		.positions = visibility + 2 * a->keys,
		.lowest = INT32_MAX,
	};

	for (long i = 0; i < b.count; i++) {
		const int32_t position = b.positions[a->keys - a->queries + from + i];
		b.index[i / WIDTH][i % WIDTH] = (int32_t)(from + i);
		b.position[i / WIDTH][i % WIDTH] = position;
		b.lowest = least(b.lowest, position);
		b.highest = position > b.highest ? position : b.highest;
	}
	return b;
}

// may_see returns false if no query of the block sees a key.
INLINE bool may_see(const query_block *b, long key) {
	const long position = b->positions[key];
	const bool is_near = position > b->lowest - b->a->window && position < b->highest + b->a->window;
	return is_near && b->firsts[key] < b->from + b->count && b->ends[key] > b->from;
}

// key_run is up to RUN_KEYS consecutive keys that a block may see.
typedef struct {
	long from, count;
} key_run;

// next_run returns the run after another, or an empty one.
INLINE key_run next_run(const query_block *b, key_run previous) {
	key_run r = {.from = previous.from + previous.count};
	while (r.from < b->a->keys && !may_see(b, r.from)) {
		r.from++;
	}
	while (r.count < RUN_KEYS && r.from + r.count < b->a->keys && may_see(b, r.from + r.count)) {
		r.count++;
	}
	return r;
}

INLINE key_run first_run(const query_block *b) {
	return next_run(b, (key_run){});
}

// dot_keys sets to [keys, QUERIES] to the products of a run's rows of x [keys, width] and the columns of y [width, QUERIES].
INLINE void dot_keys(float *to, const query_block *b, key_run r, const float *x, const float *y) {
	const long width = b->a->width;
	multiply_small(to, (matrix){x + r.from * width, width, 1}, y, r.count, b->count, width, QUERIES, false);
}

// add_keys adds a run's rows of x [keys, width] to each column of to [width, QUERIES], with the weights [keys, QUERIES].
INLINE void add_keys(float *to, const query_block *b, key_run r, const float *x, const float *weights) {
	const long width = b->a->width;
	multiply_small(to, (matrix){x + r.from * width, 1, width}, weights, width, b->count, r.count, QUERIES, true);
}

// add_queries adds the rows of x [queries, width] to a run's rows of to [keys, width], with the weights [keys, QUERIES].
INLINE void add_queries(float *to, const query_block *b, key_run r, const float *x, const float *weights) {
	const long width = b->a->width;
	multiply_small(to + r.from * width, (matrix){weights, QUERIES, 1}, x, r.count, width, b->count, width, true);
}

// visible_score returns the scores of a key for the queries from j on, with minus infinity for those that do not see it.
INLINE vec visible_score(const query_block *b, long key, long j, const float *scores) {
	const int32_t window = (int32_t)b->a->window;
	const bits index = b->index[j / WIDTH];
	const bits distance = b->position[j / WIDTH] - b->positions[key];

	const bits sees = (index >= b->firsts[key]) & (index < b->ends[key]) & (distance < window) & (distance > -window);
	return choose(sees, load(scores, WIDTH), broadcast(-__builtin_inff()));
}

// score_keys computes the scores [keys, QUERIES] of all runs, and the largest of each query. q is [width, QUERIES].
TARGET static void score_keys(const query_block *b, const float *q, float *scores, vec *largest) {
	for (key_run r = first_run(b); r.count > 0; r = next_run(b, r)) {
		dot_keys(scores, b, r, b->k, q);

		for (long key = r.from; key < r.from + r.count; key++, scores += QUERIES) {
			for (long j = 0; j < b->count; j += WIDTH) {
				const vec score = visible_score(b, key, j, scores + j);
				store(scores + j, score, WIDTH);
				largest[j / WIDTH] = choose((bits)(score > largest[j / WIDTH]), score, largest[j / WIDTH]);
			}
		}
	}
}

// weigh_values turns the scores into weights, adds them to sums, and adds the weighted values to y [width, QUERIES].
TARGET static void weigh_values(const query_block *b, float *scores, const vec *largest, vec *sums, float *y) {
	for (key_run r = first_run(b); r.count > 0; r = next_run(b, r)) {
		for (long i = 0; i < r.count; i++) {
			for (long j = 0; j < b->count; j += WIDTH) {
				float *score = scores + i * QUERIES + j;
				const vec weight = exponential(load(score, WIDTH) - largest[j / WIDTH]);
				store(score, weight, WIDTH);
				sums[j / WIDTH] += weight;
			}
		}

		add_keys(y, b, r, b->v, scores);
		scores += r.count * QUERIES;
	}
}

// attend computes y and the statistics of one block. The blocks are numbered through all heads.
TARGET static void attend(const attention *a, long piece, float *scratch) {
	const long blocks = divide_up(a->queries, QUERIES);
	const query_block b = query_block_at(a, piece / blocks, piece % blocks * QUERIES);

	float *q = scratch;
	float *y = q + a->width * QUERIES;
	float *scores = y + a->width * QUERIES;
	copy_transposed(q, QUERIES, a->q + b.offset, a->width, b.count, a->width);
	memset(y, 0, a->width * QUERIES * sizeof(float));

	vec largest[QUERIES / WIDTH];
	vec sums[QUERIES / WIDTH];
	for (long i = 0; i < QUERIES / WIDTH; i++) {
		largest[i] = broadcast(-FLT_MAX);
		sums[i] = broadcast(0);
	}

	score_keys(&b, q, scores, largest);
	weigh_values(&b, scores, largest, sums, y);

	for (long j = 0; j < b.count; j += WIDTH) {
		// The largest score has the weight 1, so a sum is less only if the query sees no key.
		const vec one = broadcast(1);
		const vec reciprocal = one / choose((bits)(sums[j / WIDTH] < one), one, sums[j / WIDTH]);

		store(b.largest + j, largest[j / WIDTH], b.count - j);
		store(b.reciprocal + j, reciprocal, b.count - j);
		for (long d = 0; d < a->width; d++) {
			store(y + d * QUERIES + j, load(y + d * QUERIES + j, WIDTH) * reciprocal, WIDTH);
		}
	}
	copy_transposed(a->y + b.offset, a->width, y, QUERIES, a->width, b.count);
}

// through_softmax turns a run's scores into weights, and the weights' gradients into those of the scores. means has Σ y·dy for each
// query, which equals the sum of its weights times their gradients.
TARGET static void through_softmax(const query_block *b, key_run r, const vec *means, float *scores, float *gradients) {
	for (long j = 0; j < b->count; j += WIDTH) {
		const vec largest = load(b->largest + j, b->count - j);
		const vec reciprocal = load(b->reciprocal + j, b->count - j);

		for (long i = 0; i < r.count; i++) {
			const long at = i * QUERIES + j;
			const vec weight = exponential(visible_score(b, r.from + i, j, scores + at) - largest) * reciprocal;
			store(scores + at, weight, WIDTH);
			store(gradients + at, weight * (load(gradients + at, WIDTH) - means[j / WIDTH]), WIDTH);
		}
	}
}

// attend_block_backward computes a block's rows of dq, and adds its terms to the head's dk and dv.
TARGET static void attend_block_backward(const query_block *b, float *dk, float *dv, float *scratch) {
	const attention *a = b->a;
	const long size = a->width * QUERIES;

	// The rows are copied too, because multiply_small may read beyond them.
	float *q_rows = memcpy(scratch, a->q + b->offset, b->count * a->width * sizeof(float));
	float *dy_rows = memcpy(q_rows + size, a->dy + b->offset, b->count * a->width * sizeof(float));
	float *q = dy_rows + size;
	float *dy = q + size;
	float *y = dy + size;
	float *dq = memset(y + size, 0, size * sizeof(float));
	float *weights = dq + size;
	float *gradients = weights + (long)RUN_KEYS * QUERIES;

	copy_transposed(q, QUERIES, q_rows, a->width, b->count, a->width);
	copy_transposed(dy, QUERIES, dy_rows, a->width, b->count, a->width);
	copy_transposed(y, QUERIES, a->y + b->offset, a->width, b->count, a->width);

	vec means[QUERIES / WIDTH] = {};
	for (long d = 0; d < a->width; d++) {
		for (long j = 0; j < b->count; j += WIDTH) {
			means[j / WIDTH] = fused(load(y + d * QUERIES + j, WIDTH), load(dy + d * QUERIES + j, WIDTH), means[j / WIDTH]);
		}
	}

	for (key_run r = first_run(b); r.count > 0; r = next_run(b, r)) {
		dot_keys(weights, b, r, b->k, q);
		dot_keys(gradients, b, r, b->v, dy);
		through_softmax(b, r, means, weights, gradients);

		add_keys(dq, b, r, b->k, gradients);
		add_queries(dk, b, r, q_rows, gradients);
		add_queries(dv, b, r, dy_rows, weights);
	}
	copy_transposed(a->dq + b->offset, a->width, dq, QUERIES, a->width, b->count);
}

// attend_backward computes the gradients of one head.
TARGET static void attend_backward(const attention *a, long head, float *scratch) {
	const long size = a->keys * a->width;
	float *dk = memset(a->dk + head * size, 0, size * sizeof(float));
	float *dv = memset(a->dv + head * size, 0, size * sizeof(float));

	for (long from = 0; from < a->queries; from += QUERIES) {
		const query_block b = query_block_at(a, head, from);
		attend_block_backward(&b, dk, dv, scratch);
	}
}
