// Package kernels computes matmuls, attention and sums for XLA's CPU plugin, in a defined order.
//
// Floating-point additions round, so their order changes the result. XLA and every BLAS choose the order depending
// on the processor, the shapes and the number of threads. These kernels always use the same order, and so give
// bit-identical results with AVX2, AVX-512 and NEON, on any number of threads.
//
// The package also has a kernel that dequantizes 4-bit weights. It gives the same bits as XLA's own loop, but is faster. For
// mixtures of experts, a grouped matmul multiplies each range of rows by its own matrix.
//
// # Exact definitions
//
// Each element of a matmul c = a·b is one chain of fused multiply-adds in float32:
//
//	s = 0
//	for k in 0, 1, ...: s = fma(a[m][k], b[k][n], s)
//	c[m][n] = s
//
// An integer matmul divides the k terms evenly into blocks of at most 384, and a multiple of 16. Each block of a row of a, and of a
// column of b, has its own scale, and is rounded to int16:
//
//	scale = max(norm / 46000, max(|x|, 2⁻¹⁰⁰) / 32767)
//	q[i]  = the integer nearest to x[i]·(1/scale), where the product is exact
//
//	s = 0
//	for each block: s = fma(float32(Σ qa[i]·qb[i]), scaleA·scaleB, s)
//
// By the Cauchy-Schwarz inequality no partial sum leaves an int32, so the integers may be added in any order. The norm is computed in
// float64: square i goes into partial sum i mod 16, and the upper half of those is added to the lower until one remains. If a value is
// not finite, neither is its scale, nor any result that depends on it.
//
// Attention is made of such matmuls in float32, whose terms are in the order of the keys, the queries or the head's width:
//
//	s = q·kᵀ, or -∞ where the query does not see the key
//	e = exp(s - the query's largest s)
//	r = 1 / max(1, the sum of the query's e, in order)
//	y = (e·v)·r
//
//	p  = e·r
//	ds = p·(dy·vᵀ - Σ y·dy)
//	dq = ds·k, dk = dsᵀ·q, dv = pᵀ·dy
//
// The function exponential in attention.h defines exp. Hidden keys add exact zeros, so a text's results do not depend on its place in the
// row, or on the other texts, while all values are finite. A query that sees no key gets zeros.
//
// A sum is made in float64, and rounded to float32 at the end. If its terms follow each other in memory,
// term k goes into partial sum k mod 16, and the 16 partial sums are added in order. Otherwise the terms
// are added in order.
//
// XLA's threads flush denormal numbers to zero, so the kernels do, too.
//
// # Implementation
//
// The kernels are C, because XLA calls them thousands of times in a step, from its own threads. product.h, integers.h,
// attention.h and sum.h have the algorithms, a header for each instruction set has their vector operations, and ffi.c connects them to
// XLA. Package backend puts the calls into the graph.
//
// A matmul runs on the thread that executes the XLA program containing it. If XLA's pool has more threads than there
// are batches being computed, the idle threads help by computing some columns of the result, or some heads of attention (pool.c).
//
// The package has kernels only if the build has cgo, for Linux on amd64 or arm64.
package kernels
