// These declarations are shared by kernels.go, ffi.c, pool.c and the file of each instruction set. doc.go defines the results.

#pragma once

#include <assert.h>
#include <stdbool.h>
#include <stdint.h>
#include <string.h>

// product is c [m, n] = a [m, k] · b [k, n]. am, ak, bk and bn are strides, and one of each pair is 1.
typedef struct {
	const float *a, *b;
	float *c;
	long m, n, k, am, ak, bk, bn;
	long depth; // for integers: how many terms share a scale
} product;

// sum is y [outer, inner] = the sum of x [outer, k, inner] over k.
typedef struct {
	const float *x;
	float *y;
	long outer, k, inner;
} sum;

// expansion is y [blocks, 64] = levels[code] * scales [blocks]. Byte i of a block's 32 codes has the code of number i
// in its low half, and that of number i+32 in its high half.
typedef struct {
	const unsigned char *codes;
	const float *scales, *levels;
	float *y;
	long blocks;
} expansion;

// attention has the operands and results of attention and of its gradient. kernels.go gives their shapes.
typedef struct {
	long rows, heads, key_heads, queries, keys, width, window;
	const float *q, *k, *v, *dy;
	const int32_t *visibility;
	float *y, *statistics, *dq, *dk, *dv;
} attention;

enum { QUERIES = 64, RUN_KEYS = 60 }; // how many queries and keys attention takes at a time

// An attention_kernel computes one piece of the results. ffi.c has the number of pieces, and the size of scratch.
typedef void attention_kernel(const attention *a, long piece, float *scratch);

// A column_kernel computes columns [from, to) of c. It uses SCRATCH floats of scratch, aligned to 64 bytes.
typedef void column_kernel(const product *p, long from, long to, float *scratch);

// kernels are the functions for one instruction set.
typedef struct {
	column_kernel *multiply, *pack_integers, *multiply_integers;
	void (*add_up)(const sum *s);
	void (*expand)(const expansion *e);
	attention_kernel *attend, *attend_backward;
} kernels;

enum { MAX_DEPTH = 384, MAX_BLOCK = 96 * 1024, SCRATCH = MAX_BLOCK + 8 * MAX_DEPTH };

enum { PACKED_COLUMNS = 64 }; // Packed integers have a multiple of this many columns.

extern const kernels carillon_avx2, carillon_avx512, carillon_avx512_vnni, carillon_neon;

// AVX-512 without VNNI uses the integer kernels of AVX2.
column_kernel carillon_pack_integers_avx2, carillon_multiply_integers_avx2;

// carillon_expand_avx2 is used with AVX-512 too, because memory bandwidth limits its speed.
void carillon_expand_avx2(const expansion *e);

// carillon_register makes the kernels custom calls of a PJRT plugin. It returns 0 if the plugin refuses.
int carillon_register(void *pjrt_api);

// carillon_use sets the kernels that the calls use from now on.
void carillon_use(const kernels *k);

// carillon_count changes the number of threads that are busy with batches.
void carillon_count(long change);
